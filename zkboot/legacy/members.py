"""The former names of the methods and fields of kept classes, and of the methods' parameters.

A former name is an alias of the present name. The fields of named tuples, and the parameters, follow from the lists of the
releases. The table has the other members.
"""

import inspect
import sys
from collections.abc import Mapping
from enum import Enum
from functools import cache
from types import ModuleType
from typing import Any

from zkboot.legacy import names, releases
from zkboot.legacy.arguments import overloaded, renamed
from zkboot.legacy.parameters import former_parameter_names

# Each line has the present module, the present class, and its renamed members as FORMER=PRESENT.
TABLE = """\
actions.context ActionContext me=this_instance words=view
aws.auto_scaling AutoScalingGroupClient abandon=abandon_hook activity=get_launch_failure_reason complete=complete_hook
aws.auto_scaling AutoScalingGroupClient describe=describe_group heartbeat=send_hook_heartbeat set_unhealthy=set_instance_unhealthy
aws.auto_scaling AutoScalingGroupClient wait=get_hook_wait_period
aws.backup_bucket S3BackupStore of_copies=for_copy_bucket
aws.cloudwatch_logs LogGroup put=put_events read=read_events
aws.imds ImdsClient instance_id=read_instance_id me=get_instance_identity region=read_region tag=read_tag taken=is_terminating
aws.imds ImdsClient terminating=is_terminating
aws.route53 Route53MemberNames keep=update_records lead_to=resolves_to
aws.s3_store S3Store former_secret=read_previous_secret_version secret=get_secret
aws.session ClientCache client=get_client
backup.catalogue BackupEntry as_of=complete_as_of began=started_at good=is_restorable
backup.catalogue Catalogue as_current_as=with_current_markers_from named=require_backup newest=newest_undamaged
backup.file_selection BackupFileSet last=last_zxid
backup.gzip_stream GzipReader exactly=read_exactly expect_end=require_end_of_stream
backup.gzip_stream StreamHasher add=update end=finish
backup.manifest Manifest bytes=uncompressed_bytes
backup.restore_source RestoreSource backup=backup_path place=location
backup.sequence_verifier HashingReader take=read_piece
backup.sequence_verifier SequenceVerifier begin=start_from_snapshot end=require_complete file=verify_file first=snapshot_zxid
backup.sequence_verifier SequenceVerifier fuzzy_end=fuzzy_end_zxid largest=max_record_bytes last=last_zxid
backup.sequence_verifier SequenceVerifier longest=longest_payload_bytes take=add_record unchanged_since=is_unchanged_since
cli.log_search LogQuery boots=wants_boot_summary
cli.node_status Status verdict=ensemble_exit_code
cli.node_status StreamStatus line=format_line
cli.node_status UpcomingTasks line=format_line
errors EndedBySignal left=remaining_work number=signal_number stands=remaining_work
errors UnknownFact lasts=is_permanent
errors ZkbootError facts=json_fields
legacy.loop Leaving me=get_instance_identity taken=is_terminating terminating=is_terminating
loop.cycle CycleResult beaten=nothing_done
loop.node_state NodeState held=condition_ages is_new=has_new_condition keep_me=cache_instance_identity mark=set_timestamp
loop.node_state NodeState me=cached_instance_identity note=track_conditions since=seconds_since state=fields
loop.quick_check QuickCheckFacts taken=terminating
migrate.import_files ImportFolders exported=is_zkboot_export
model.cycle Action ABANDON=ABANDON_LAUNCH ARCHIVE=QUARANTINE LET_GO=COMPLETE_TERMINATION_HOOK LET_IN=COMPLETE_LAUNCH_HOOK
model.cycle Action MEND=REPAIR_LOG OBEY=STOP_FOR_INTENT PROVE=PROVE_QUORUM ROLL=ROLLING_RESTART SEED=BUILD_SEED
model.cycle Action WITHDRAW=WITHDRAW_PROMISE
model.cycle Decision noted=conditions reason_without_choices=reason
model.cycle Observation held=condition_ages taken=terminating
model.ensemble Configuration server=find_server
model.ensemble DiskData for_report=trimmed_for_report ids=server_ids told=trimmed_for_report
model.ensemble TlsStage ALONE=TLS_ONLY SPEAKS=USES_TLS TAKES=ACCEPTS_TLS
model.facts BackupSummary source=source_name
model.stored ClusterScope region_of_account=account_and_region
model.stored ReportedState EMPTY=STOPPED
monitoring.logs.batches LogEvent size=size_bytes
monitoring.logs.journal JournalReader ended=has_ended read=read_entries
monitoring.logs.log_shipper JournalShipper run=ship_until_stopped
monitoring.logs.log_shipper LogSink put=put_events
node_protocols DiskApi adopt=adopt_data archive=quarantine_data bring_back=move_back_from_quarantine build_empty=build_empty_seed
node_protocols DiskApi build_from_own=build_seed_from_own_data fence=mark_commit_point_passed load=load_node_state
node_protocols DiskApi mark_over=mark_generation_replaced mend=repair_torn_logs prepare_start=write_server_config
node_protocols DiskApi promise=record_promise read=inspect release=clear_promise rewind=expire_sessions_and_skip_sequences
node_protocols DiskApi save=save_node_state
node_protocols ServerApi ask=query_stats compare=compare_with_leader confirm=confirm_quorum process=inspect_process
node_protocols ServerApi prove=write_identity_znode pulse=probe_health view=read_configuration_and_identity
node_protocols ServerApi watch_connections=set_quorum_tcp_timeouts
node_protocols ServerStats behind=transactions_behind has_written=has_transaction_in_epoch
node_protocols TlsApi level=current_stage prepare=prepare_for_stage to_connect=client_options
policy.cluster_view ClusterView behind_in_tls=instances_due_for_tls_step claimants=other_synced_joiners
policy.cluster_view ClusterView dead=instance_is_terminated dead_voters=terminated_voters
policy.cluster_view ClusterView gone_on=pending_configuration_with_lost_majority in_step=joiner_is_synced
policy.cluster_view ClusterView joins=instance_reports_joining leads_aside=leads_with_outdated_configuration
policy.cluster_view ClusterView left_untaken=is_unadopted_voter name=describe_server names=describe_servers
policy.cluster_view ClusterView outlived=disk_generation_was_replaced seed_alone=seed_is_only_voter
policy.cluster_view ClusterView server_dead=server_is_terminated spares=promotable_spares
policy.cluster_view ClusterView stands_still=report_is_stopped_with_current_data tells=server_is_alive_with_known_data
policy.cluster_view ClusterView to_restart=instances_due_for_restart voters_serving=serving_voters
policy.cluster_view ClusterView wishes_other_tls=needs_tls_stage_change zone=zone_of
policy.node_view NodeView backup=newest_backup claimed_id=claimed_server_id epoch_ahead=accepted_epoch_is_ahead_of_leader
policy.node_view NodeView fenced_creation=is_empty_seed_past_commit_point generation_replaced=disk_generation_was_replaced
policy.node_view NodeView instance_of=instance_id_of is_own=find_own_server_entry known_as=node_is_configured_as leads=is_leader
policy.node_view NodeView leads_by_old_configuration=leads_with_outdated_configuration leaving=server_is_terminating
policy.node_view NodeView line=make_voter_entry never_votes=server_is_in_observer_group newcomer_at=find_unclaimed_instance_at
policy.node_view NodeView observers=observer_group_instances observes=is_in_observer_group
policy.node_view NodeView of_generation=disk_is_of_current_generation own_id=own_server_id own_server=own_server_entry
policy.node_view NodeView patience=start_timeout_seconds promised=promised_to_stay_stopped registered=registered_instances
policy.node_view NodeView seen=observation server_terminated=server_is_terminated serves=is_serving target=target_voter_count
policy.node_view NodeView terminated=instance_is_terminated
policy.survivor_view SurvivorView built=report_shows_built_seed_disk contents=data_by_instance counts=data_is_current
policy.survivor_view SurvivorView data_is_known=server_is_alive_with_known_data disks=committed_configurations_by_instance
policy.survivor_view SurvivorView found_too_few=majority_lost_age given_up=restore_was_abandoned held_by=reseed_candidates_in
policy.survivor_view SurvivorView holdings=ranked_survivor_data living=surviving_instances lost=voter_is_lost
policy.survivor_view SurvivorView lost_successor=pending_configuration_with_lost_majority newest=newest_committed_configuration
policy.survivor_view SurvivorView older_archives=older_quarantined_data only_seed_votes=seed_is_only_voter
policy.survivor_view SurvivorView orphaned=generation_has_lost_its_seed outdated=report_predates_adoption
policy.survivor_view SurvivorView partly_adopted=is_unadopted_voter remaining=remaining_voters seed_gone=seed_cannot_finish
policy.survivor_view SurvivorView sole_survivor=is_sole_survivor stopped_with_data=report_is_stopped_with_current_data
policy.survivor_view SurvivorView too_few=majority_is_lost valid=instance_has_valid_report vote=own_voter_entry
policy.survivor_view SurvivorView voters=newest_known_voters voters_living=living_voter_instances
policy.survivor_view SurvivorView within_reach=data_for_manual_reseed
policy.table RowConditions missing=first_failed_condition
record.json_fields JsonField entries=as_object fields=require_fields generation=as_generation instant=as_timestamp items=as_list
record.json_fields JsonField number=as_int_between one_of=as_enum optional=parse_unless_null server_id=as_server_id text=as_text
record.json_fields JsonField text_or_empty=as_text_or_empty truth=as_bool whole=as_non_negative_int wrong=make_error zxid=as_zxid
restore.drill DrillTimings restore=total_seconds
restore.file_writer DataFileWriter add=write_blocks_as_logs unpack=extract_backup write=append_to_file
restore.node_backups NodeBackups announce=write_move_marker backup=describe_backup begin=write_lineage
restore.node_backups NodeBackups better_copy=suggest_copy_bucket_restore hand_over=publish_shutdown_report
restore.node_backups NodeBackups highest=find_highest_generation_and_epoch last=make_final_backup moved=describe_move
restore.node_backups NodeBackups newest=find_newest_restorable reaching=find_restorable_ending_at send_rest=upload_log_tail
restore.node_backups NodeBackups traces=describe_existing_backups unpack=download_to_quarantine
restore.plans RestorePlan done=success_message effect=effect_description moment=restore_point_description told=source_description
restore.plans RestoreRequest to_the_end=wants_latest
restore.scratch_server ScratchServer data=data_dir
restore.stream_continuity StreamExtent gap=gap_reason line=format_status_line
restore.subtree_diff SubtreePlan changes=ordered_changes empty=is_empty numbers=counter_increment_count
restore.subtree_diff ZnodeChange frees=frees_quota size=max_bytes
restore.subtree_restore LiveEnsemble of=from_settings
settings.keys Settings limits=build_policy_limits staleness=max_stale_role_seconds
settings.server_properties PropertyRestriction concerns=rejects_value
stream.committed_log CommittedLogReader beginning=find_zxid_before_oldest_log damage=read_error last_of=find_latest_logged_zxid
stream.committed_log CommittedLogReader reached=reached_zxid read=read_batch
stream.committed_log RecordBatch changes=may_change_znodes
stream.log_shipping LogShipper patience=max_defer_seconds ship=ship_committed
stream.point_in_time RestoreChain source=to_source transactions=transaction_count
stream.point_in_time RestorePoint follows=is_after_backup has_come=is_reached_at is_past=excludes_record
stream.point_in_time RestorePoint may_follow=may_be_after_backup
stream.replay DamagedStream mark=mark_segments_damaged
stream.replay Stream adopted=adopted_backup_names before=find_zxid_before_epoch blocks=read_blocks generation_of=find_generation
stream.replay Stream histories=split_by_lineage history_of=find_lineage instant=read_timestamp is_inherited=is_from_other_cluster
stream.replay Stream last_sent=read_latest_upload_time leading=find_lineage_reaching reachable=truncate_at_first_gap
stream.replay Stream read=read_segment records=read_records still_at=read_last_time_current way=find_spans_between
stream.replay Stream whole_way=find_gapless_spans_between whose=metadata without=without_segment
tls.authority CertificateAuthority begins=valid_from ends=expires_at pem=certificate_pem
tls.ca_parameters ClusterCas of=filter_by_purpose renew_by=renewal_deadline signing=choose_signing_ca trusted=list_trusted_cas
tls.node_tls NodeTlsManager level=current_stage prepare=prepare_for_stage to_connect=client_options
tls.status TlsStatus lines=format_lines refreshes=remaining_rolling_restarts
upkeep.backup_listing BackupListing complete=backups_with_all_writes only=filter_by_cluster readable=readable_backups
upkeep.backup_listing BackupListing unreadable=has_unreadable_manifest writers=writer_cluster_ids
upkeep.lease Lease begin=record_upload_start confirm=renew take=acquire upload=last_upload_key
upkeep.node_facts NodeFacts has_all=has_all_acknowledged_writes
world AutoScalingApi abandon=abandon_hook activity=get_launch_failure_reason complete=complete_hook describe=describe_group
world AutoScalingApi heartbeat=send_hook_heartbeat set_unhealthy=set_instance_unhealthy wait=get_hook_wait_period
world BackupsApi announce=write_move_marker backup=describe_backup begin=write_lineage better_copy=suggest_copy_bucket_restore
world BackupsApi hand_over=publish_shutdown_report highest=find_highest_generation_and_epoch last=make_final_backup
world BackupsApi moved=describe_move newest=find_newest_restorable reaching=find_restorable_ending_at send_rest=upload_log_tail
world BackupsApi traces=describe_existing_backups unpack=download_to_quarantine
world DnsRecords keep=update_records lead_to=resolves_to
world MetadataApi me=get_instance_identity taken=is_terminating terminating=is_terminating
world StateStore secret=get_secret
zookeeper.data.folder_contents DataFolderReader largest=max_record_bytes logs=log_folder prepare_load=prepare_snapshots_for_start
zookeeper.data.folder_contents DataFolderReader read=read_contents snapshots=snapshot_folder to_load=choose_contents_for_start
zookeeper.data.folder_contents FolderContents empty=is_empty
zookeeper.data.generation_file SeedBuildJournal as_it_was=disk_state_before_build begin=save_state_before_build end=remove
zookeeper.data.generation_file SeedBuildJournal finished=is_build_finished
zookeeper.data.quarantine Quarantine begin=begin_quarantining_data begin_return=begin_moving_entry_back
zookeeper.data.quarantine Quarantine clear=create_empty_entry_folders enter=mark_entry_complete finish=finish_pending_moves
zookeeper.data.quarantine Quarantine folders=entry_data_and_log_dirs give_up=mark_for_deletion
zookeeper.data.quarantine Quarantine lack_of_room=diagnose_disk_full_during_sync made=creation_time read=list_entries
zookeeper.data.quarantine Quarantine remove_given_up=delete_marked_entries set_aside_leftovers=clear_leftover_files
zookeeper.data.quarantine Quarantine unfinished=find_unfinished_entry whole=list_complete_entries
zookeeper.disk NodeDisk adopt=adopt_data archive=quarantine_data bring_back=move_back_from_quarantine build_empty=build_empty_seed
zookeeper.disk NodeDisk build_from_own=build_seed_from_own_data fence=mark_commit_point_passed load=load_node_state
zookeeper.disk NodeDisk mark_over=mark_generation_replaced mend=repair_torn_logs prepare_load=prepare_snapshots_for_start
zookeeper.disk NodeDisk prepare_start=write_server_config promise=record_promise read=inspect release=clear_promise
zookeeper.disk NodeDisk rewind=expire_sessions_and_skip_sequences save=save_node_state
zookeeper.file_formats.snapshot_parser ChunkedReader at=position checksum=checksum_so_far damage=make_damage_error data=buffer
zookeeper.file_formats.snapshot_parser ChunkedReader expect_seal=read_and_verify_seal left=count_remaining_bytes
zookeeper.file_formats.snapshot_parser ChunkedReader length=read_length number=read_int read_on=refill_buffer skip=skip_bytes
zookeeper.file_formats.snapshot_parser ChunkedReader take=read_bytes text=read_string znode=read_znode
zookeeper.file_formats.transactions JuteReader acls=read_acls at_null=is_next_buffer_null buffer=read_buffer flag=read_bool
zookeeper.file_formats.transactions JuteReader long=read_long number=read_int rest=remaining_bytes string=read_string
zookeeper.file_formats.transactions TransactionEffect paths=created_and_deleted_paths
zookeeper.file_formats.transactions ZnodeChange creates=is_create deletes=is_delete
zookeeper.file_formats.tree_summary MissingAclTracker follow=apply_transaction
zookeeper.file_formats.znode_tree Subtree follow=apply_transaction load=load_snapshot signs=relevant_byte_patterns
zookeeper.file_formats.znode_tree Znode value=data_or_none
zookeeper.process.server_service PidFileService age=uptime_seconds check=check_can_start moved=total_io_bytes
zookeeper.process.server_service PidFileService out_of_memory=ran_out_of_memory
zookeeper.process.server_service ServerService age=uptime_seconds check=check_can_start moved=total_io_bytes
zookeeper.process.server_service ServerService out_of_memory=ran_out_of_memory
zookeeper.process.systemd_service SystemdService age=uptime_seconds check=check_can_start moved=total_io_bytes
zookeeper.process.systemd_service SystemdService out_of_memory=ran_out_of_memory
zookeeper.protocol.client_session Session confirm=confirm_quorum_and_identity hide_configuration=restrict_config_acl_if_tree_empty
zookeeper.protocol.client_session Session identity=read_identity prove=write_identity_znode renew=reset_deadline
zookeeper.protocol.client_session Session view=read_configuration_and_identity wait=await_result
zookeeper.server NodeServer ask=query_stats compare=compare_with_leader confirm=confirm_quorum process=inspect_process
zookeeper.server NodeServer prove=write_identity_znode pulse=probe_health view=read_configuration_and_identity
zookeeper.server NodeServer watch_connections=set_quorum_tcp_timeouts
"""

# The lists reach these classes through an adapter in `legacy`. A program can get their instances without loading the adapter.
HOME_BY_ADAPTED_CLASS = {
    "ActionContext": "zkboot.actions.context",
    "Condition": "zkboot.policy.table",
    "CycleResult": "zkboot.loop.cycle",
    "EndedBySignal": "zkboot.errors",
    "QuickCheckFacts": "zkboot.loop.quick_check",
    "RestorePlan": "zkboot.restore.plans",
    "RestoreRequest": "zkboot.restore.plans",
    "Session": "zkboot.zookeeper.protocol.client_session",
    "TransactionEffect": "zkboot.zookeeper.file_formats.transactions",
    "WrittenTarball": "zkboot.backup.tarball",
}


class Alias:
    """A class attribute that reads and writes another attribute."""

    def __init__(self, present_name: str) -> None:
        self.present_name = present_name

    def __get__(self, instance: object, owner: type) -> object:
        return getattr(owner if instance is None else instance, self.present_name)

    def __set__(self, instance: object, value: object) -> None:
        setattr(instance, self.present_name, value)


def add_former_members(module: ModuleType) -> None:
    """Give each kept class of a module its former members, and let each of its methods take the former keywords."""
    before = releases.read_list(releases.BEFORE_RENAMING, "members")
    after = releases.read_list(releases.AFTER_RENAMING, "members")
    for class_name, (listed_paths, listed_aliases) in _index_kept_classes().get(module.__name__, {}).items():
        cls = getattr(module, class_name)
        _add_aliases(cls, _derive_field_aliases(cls) | listed_aliases)
        for path in listed_paths:
            for former_name, parameters in before[path].items():
                name = resolve_alias(cls, former_name)
                if former_names := releases.match_by_position(parameters, after[path].get(name, [])):
                    _accept_former_keywords(cls, name, former_names)


@cache
def _index_kept_classes() -> dict[str, dict[str, tuple[list[str], dict[str, str]]]]:
    """Return each kept class's paths in the lists and its aliases in the table, by its present module and its present name."""
    index: dict[str, dict[str, tuple[list[str], dict[str, str]]]] = {}

    def find_entry(module: str, name: str) -> tuple[list[str], dict[str, str]]:
        if module.startswith("zkboot.legacy"):
            module = HOME_BY_ADAPTED_CLASS.get(name, module)
        elif module.startswith("zkboot.model."):
            module = "zkboot.model"  # the lists name its classes by the package, which loads them all
        return index.setdefault(module, {}).setdefault(name, ([], {}))

    for path in releases.read_list(releases.BEFORE_RENAMING, "members"):
        module, _, name = path.rpartition(".")
        find_entry(*names.locate(module, name))[0].append(path)
    for module, name, *pairs in map(str.split, TABLE.splitlines()):
        find_entry(f"zkboot.{module}", name)[1].update(pair.partition("=")[::2] for pair in pairs)
    return index


def _add_aliases(cls: Any, present_names: Mapping[str, str]) -> None:
    for former_name, present_name in present_names.items():
        setattr(cls, former_name, Alias(present_name))
        if issubclass(cls, Enum):
            cls._member_map_[former_name] = cls[present_name]
    if present_names and hasattr(cls, "_fields"):
        _accept_former_fields(cls, present_names)


def resolve_alias(cls: type, name: str) -> str:
    member = inspect.getattr_static(cls, name, None)
    return member.present_name if isinstance(member, Alias) else name


def _derive_field_aliases(cls: type) -> dict[str, str]:
    """The fields of a named tuple are the parameters of its constructor."""
    fields = getattr(cls, "_fields", ())
    return {former: name for name, former in former_parameter_names(cls).items() if name in fields and not hasattr(cls, former)}


def _accept_former_keywords(cls: type, name: str, former_names: Mapping[str, str]) -> None:
    member = inspect.getattr_static(cls, name)
    function = getattr(member, "__func__", member)
    if not hasattr(function, "variants"):
        extended = overloaded(function, renamed(function, **former_names))
        setattr(cls, name, type(member)(extended) if isinstance(member, staticmethod | classmethod) else extended)


def _accept_former_fields(cls: Any, present_names: Mapping[str, str]) -> None:
    """Let `_replace` of a named tuple, and the result of its `_asdict`, know the former fields."""
    replace = cls._replace

    class Fields(dict[str, object]):
        def __missing__(self, former_name: str) -> object:
            return self[present_names[former_name]]

        def __reduce__(self) -> tuple[type, tuple[dict[str, object]]]:
            return dict, (dict(self),)  # pickle and copy get a plain dict

    def as_dict(self: Any) -> Fields:
        if yaml := sys.modules.get("yaml"):  # PyYAML writes only the exact types that it knows
            for dumper in (yaml.SafeDumper, yaml.Dumper):
                dumper.add_representer(Fields, dumper.represent_dict)
        return Fields(zip(self._fields, self, strict=True))

    cls._replace = lambda self, /, **fields: replace(self, **{present_names.get(name, name): fields[name] for name in fields})
    cls._asdict = as_dict
