"""The former names of the methods and fields of kept classes. Each is an alias of the present name."""

from types import ModuleType

# Each line has the present module, the present class, and its renamed members as FORMER=PRESENT.
TABLE = """\
actions.context ActionContext etag=record_etag keep=keep_alive me=this_instance seen=observation tell=log
aws.auto_scaling AutoScalingGroupClient abandon=abandon_hook activity=get_launch_failure_reason complete=complete_hook
aws.auto_scaling AutoScalingGroupClient describe=describe_group heartbeat=send_hook_heartbeat set_unhealthy=set_instance_unhealthy
aws.auto_scaling AutoScalingGroupClient wait=get_hook_wait_period
aws.backup_bucket S3BackupStore of_copies=for_copy_bucket
aws.cloudwatch_logs LogGroup put=put_events read=read_events
aws.cloudwatch_logs StoredLogEvent time=timestamp_ms
aws.imds ImdsClient instance_id=read_instance_id me=get_instance_identity region=read_region tag=read_tag
aws.imds ImdsClient terminating=is_terminating
aws.route53 Route53MemberNames keep=update_records lead_to=resolves_to
aws.s3_store S3Store former_secret=read_previous_secret_version secret=get_secret
aws.session ClientCache client=get_client
backup.catalogue BackupEntry as_of=complete_as_of began=started_at current=confirmed_current_at damaged=damaged_at
backup.catalogue BackupEntry differs=drill_differed_at drilled=drill_passed_at good=is_restorable verified=verified_at
backup.catalogue BackupEntry written=manifest_written_at
backup.catalogue Catalogue as_current_as=with_current_markers_from date=listed_at named=require_backup newest=newest_undamaged
backup.file_selection BackupFileSet last=last_zxid parts=files sequence=verifier
backup.file_selection DataFolders largest=max_record_bytes logs=log_dir snapshots=snapshot_dir
backup.gzip_stream GzipReader exactly=read_exactly expect_end=require_end_of_stream
backup.gzip_stream StreamHasher add=update end=finish
backup.manifest Manifest bytes=uncompressed_bytes
backup.restore_source RestoreSource backup=backup_path cluster_id=stream_cluster_id last=end_zxid name=backup_name place=location
backup.retention PrunePlan delete=backups_to_delete kept=keep_reasons left=incomplete_to_delete segments=segments_to_delete
backup.retention RetentionRules daily=keep_daily days=keep_days monthly=keep_monthly newest=keep_count weekly=keep_weekly
backup.sequence_verifier HashingReader take=read_piece
backup.sequence_verifier SequenceVerifier begin=start_from_snapshot end=require_complete file=verify_file first=snapshot_zxid
backup.sequence_verifier SequenceVerifier fuzzy_end=fuzzy_end_zxid largest=max_record_bytes last=last_zxid
backup.sequence_verifier SequenceVerifier longest=longest_payload_bytes take=add_record unchanged_since=is_unchanged_since
backup.store ObjectListing date=listed_at
cli.history_output PastZnode moment=restore_point
cli.log_search LogQuery boots=wants_boot_summary
cli.node_status ServerStats unknown=counters_unknown
cli.node_status Status turn=cycle verdict=ensemble_exit_code
cli.node_status StreamStatus line=format_line
cli.node_status UpcomingTasks line=format_line
errors EndedBySignal left=remaining_work number=signal_number
errors UnknownFact lasts=is_permanent
errors ZkbootError facts=json_fields
loop.cycle CycleResult etag=record_etag peers=server_stats sentence=message
loop.fact_gathering ObservedState etag=record_etag peers=server_stats
loop.node_state NodeState is_new=has_new_condition keep_me=cache_instance_identity mark=set_timestamp me=cached_instance_identity
loop.node_state NodeState note=track_conditions since=seconds_since state=fields
loop.pause Pause by=requested_by left=seconds_left
loop.quick_check QuickCheckFacts answer=server_stats audit_interval=full_check_interval certificate_days=days_until_renewal
loop.quick_check QuickCheckFacts generation=generation_file mismatch=digest_mismatch state=node_state stored=has_snapshot_and_log
migrate.former_settings SettingsComparison changed=change_notices impossible=obstacles missing=settings_to_add
migrate.import_files ImportFolders alone=is_single_snapshot exported=is_zkboot_export logs=log_dir snapshots=snapshot_dir
migrate.snapshot_conversion ConvertedSnapshot survey=file_set
model.cycle Action ABANDON=ABANDON_LAUNCH ARCHIVE=QUARANTINE LET_GO=COMPLETE_TERMINATION_HOOK LET_IN=COMPLETE_LAUNCH_HOOK
model.cycle Action MEND=REPAIR_LOG OBEY=STOP_FOR_INTENT PROVE=PROVE_QUORUM ROLL=ROLLING_RESTART SEED=BUILD_SEED
model.cycle Action WITHDRAW=WITHDRAW_PROMISE
model.cycle Decision advises=has_advice hook=hook_to_extend marks=marks_disk_replaced tls=tls_stage warns=has_warning
model.cycle Decision whole=lossless
model.cycle Observation copy=copy_restore_advice copy_ahead=newer_backup_in_copy moved=move_notice named=listed_in_dns
model.cycle Observation parameter=ssm_marker pause=pause_notice places=resource_names since_report=seconds_since_report
model.cycle Observation since_start=seconds_since_start starts=rapid_starts tls_wish=desired_tls_stage vitals=health
model.ensemble Configuration server=find_server
model.ensemble DiskData for_report=trimmed_for_report ids=server_ids
model.ensemble TlsStage ALONE=TLS_ONLY SPEAKS=USES_TLS TAKES=ACCEPTS_TLS
model.facts BackupSummary source=source_name unread=stream_read_error
model.facts Disk torn=has_torn_log
model.facts Group zones=zone_count
model.facts Limits any_age=lossless_restore_at_any_age named=dns_drain_seconds
model.facts ServerProcess moved=io_bytes unanswered=unresponsive
model.stored ClusterScope region_of_account=account_and_region
model.stored Report last=is_shutdown_report tls_wish=desired_tls_stage
monitoring.logs.batches LogEvent size=size_bytes time=timestamp_ms
monitoring.logs.journal JournalEntry place=position time=timestamp_ms
monitoring.logs.journal JournalReader ended=has_ended read=read_entries
monitoring.logs.log_shipper CollectedEntries place=end_position
monitoring.logs.log_shipper JournalShipper run=ship_until_stopped
monitoring.metrics MetricDefinition each=per_instance
node_protocols ServerStats behind=transactions_behind has_written=has_transaction_in_epoch late=mntr_timed_out znodes=znode_count
node_protocols TlsApi level=current_stage prepare=prepare_for_stage to_connect=client_options
operator.ca_rotation RotationStep said=message
policy.cluster_view ClusterView behind_in_tls=instances_due_for_tls_step claimants=other_synced_joiners in_step=joiner_is_synced
policy.cluster_view ClusterView joins=instance_reports_joining name=describe_server names=describe_servers
policy.cluster_view ClusterView spares=promotable_spares to_restart=instances_due_for_restart voters_serving=serving_voters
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
policy.ranking DataCopy archive=quarantined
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
policy.table Row compares_backups=needs_newest_backup
policy.table RowConditions missing=first_failed_condition
record.json_fields JsonField entries=as_object fields=require_fields generation=as_generation instant=as_timestamp items=as_list
record.json_fields JsonField number=as_int_between one_of=as_enum optional=parse_unless_null server_id=as_server_id text=as_text
record.json_fields JsonField text_or_empty=as_text_or_empty truth=as_bool whole=as_non_negative_int wrong=make_error zxid=as_zxid
restore.drill DrillTimings restore=total_seconds start=start_seconds unpacking=unpack_seconds
restore.file_writer DataFileWriter add=write_blocks_as_logs unpack=extract_backup write=append_to_file
restore.history_reader ZnodeEvent instant=timestamp what=action
restore.history_reader ZnodeHistory cleared=recursive_delete unread_backups=unread_backup_count whole=chain
restore.plans RestorePlan age=age_seconds differed=failed_drill done=success_message effect=effect_description gap=gap_reason
restore.plans RestorePlan had_all=had_all_writes instant=last_timestamp last=last_zxid moment=restore_point_description
restore.plans RestorePlan recorded=cluster_has_record told=source_description whole=lossless
restore.plans RestoreRequest adopt=allow_other_cluster end=confirmed_end name=backup_name of=source_cluster_id
restore.plans RestoreRequest planned=planned_move to_the_end=wants_latest
restore.scratch_server ScratchServer data=data_dir
restore.stream_continuity StreamExtent age=age_seconds beyond=gap_end_zxid gap=gap_reason last=last_zxid line=format_status_line
restore.stream_verifier StreamSize created=created_bytes longest=largest_record_bytes size=total_bytes
restore.subtree_diff AclChange now=current then=past
restore.subtree_diff CounterAdvance now=current then=past
restore.subtree_diff SubtreePlan acls=acl_changes change=data_changes changes=ordered_changes counters=counter_advances
restore.subtree_diff SubtreePlan create=creations delete=deletions empty=is_empty keep=kept_paths numbers=counter_increment_count
restore.subtree_diff ZnodeChange frees=frees_quota now=current size=max_bytes then=past
restore.subtree_restore LiveEnsemble limit=max_transaction_bytes longest=max_request_bytes of=from_settings open=open_session
restore.subtree_restore PastSubtree backup=backup_name gap=gap_reason instant=timestamp last=last_zxid
settings.keys Settings limits=build_policy_limits staleness=max_stale_role_seconds
settings.loading LoadedSettings file=path keys=access_keys origin=describe_origin
settings.server_properties DocumentationRow does=treatment why=note
settings.server_properties PropertyRestriction concerns=rejects_value
settings.string_formats StringFormat fits=matches never=forbidden_pattern words=description
stream.committed_log CommittedLogReader beginning=find_zxid_before_oldest_log damage=read_error last_of=find_latest_logged_zxid
stream.committed_log CommittedLogReader reached=reached_zxid read=read_batch
stream.committed_log RecordBatch after=after_zxid changes=may_change_znodes last=last_zxid
stream.cutoff_search Cutoff last=last_zxid upto=gap_end_zxid
stream.log_shipping LogShipper patience=max_defer_seconds ship=ship_committed
stream.log_shipping VoterStatus leads=is_leader place=voter_index voters=voter_count
stream.point_in_time RestoreChain age=age_seconds gap=gap_reason instant=last_timestamp last=last_zxid parts=spans
stream.point_in_time RestoreChain source=to_source transactions=transaction_count
stream.point_in_time RestorePoint follows=is_after_backup has_come=is_reached_at instant=timestamp is_past=excludes_record
stream.point_in_time RestorePoint may_follow=may_be_after_backup
stream.replay DamagedStream mark=mark_segments_damaged
stream.replay Span after=after_zxid last=last_zxid
stream.replay Stream adopted=adopted_backup_names before=find_zxid_before_epoch blocks=read_blocks generation_of=find_generation
stream.replay Stream histories=split_by_lineage history_of=find_lineage instant=read_timestamp is_inherited=is_from_other_cluster
stream.replay Stream last_sent=read_latest_upload_time leading=find_lineage_reaching reachable=truncate_at_first_gap
stream.replay Stream read=read_segment records=read_records still_at=read_last_time_current way=find_spans_between
stream.replay Stream whole_way=find_gapless_spans_between whose=metadata without=without_segment
stream.segments Segment after=after_zxid last=last_zxid written=written_at
tls.authority CertificateAuthority begins=valid_from ends=expires_at of=purpose pem=certificate_pem
tls.authority IssuedCertificate ends=expires_at
tls.ca_parameters ClusterCas known=cas of=filter_by_purpose renew_by=renewal_deadline signing=choose_signing_ca
tls.ca_parameters ClusterCas trusted=list_trusted_cas
tls.node_tls NodeTlsManager level=current_stage prepare=prepare_for_stage to_connect=client_options
tls.status TlsStatus certificate_days=certificate_days_left levels=stages lines=format_lines refreshes=remaining_rolling_restarts
tls.status TlsStatus why_off=disabled_reason wish=desired_mode
upkeep.backup_creation BackupStart listed=earlier_backups monotonic=monotonic_time
upkeep.backup_listing BackupListing complete=backups_with_all_writes date=listed_at meant=selected_cluster_id
upkeep.backup_listing BackupListing only=filter_by_cluster readable=readable_backups stream=stream_coverage
upkeep.backup_listing BackupListing unreadable=has_unreadable_manifest writers=writer_cluster_ids
upkeep.lease Lease begin=record_upload_start confirm=renew take=acquire upload=last_upload_key
upkeep.node_facts NodeFacts alone=is_sole_voter by_volume=due_by_volume has_all=has_all_acknowledged_writes wanted=required_zxid
world DnsRecords keep=update_records lead_to=resolves_to
world HookWaitPeriod began=started_at ends=ends_at
world World names=dns probes=diagnostics
zookeeper.config.tls_files PemFiles everybody=all_cas members=member_cas node=node_key_and_certificate
zookeeper.data.folder_contents DataFolderReader largest=max_record_bytes logs=log_folder prepare_load=prepare_snapshots_for_start
zookeeper.data.folder_contents DataFolderReader read=read_contents snapshots=snapshot_folder to_load=choose_contents_for_start
zookeeper.data.folder_contents FolderContents empty=is_empty logged=has_log obstacles=excluded_snapshot_paths
zookeeper.data.folder_contents FolderContents torn=has_repairable_torn_log
zookeeper.data.folder_contents VerifiedLogRange last=last_record since=after_zxid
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
zookeeper.file_formats.data_files LogEntry changes=changes_tree end=end_offset
zookeeper.file_formats.data_files SnapshotInfo fuzzy_end=fuzzy_end_zxid longest=largest_data_bytes nodes=znode_count
zookeeper.file_formats.data_files SnapshotInfo without_acls=paths_missing_acls
zookeeper.file_formats.snapshot_parser ChunkedReader at=position checksum=checksum_so_far damage=make_damage_error data=buffer
zookeeper.file_formats.snapshot_parser ChunkedReader expect_seal=read_and_verify_seal left=count_remaining_bytes
zookeeper.file_formats.snapshot_parser ChunkedReader length=read_length number=read_int read_on=refill_buffer skip=skip_bytes
zookeeper.file_formats.snapshot_parser ChunkedReader take=read_bytes text=read_string znode=read_znode
zookeeper.file_formats.snapshot_parser ParseSummary longest=largest_data_bytes without_acls=paths_missing_acls
zookeeper.file_formats.transactions JuteReader acls=read_acls at_null=is_next_buffer_null buffer=read_buffer flag=read_bool
zookeeper.file_formats.transactions JuteReader long=read_long number=read_int rest=remaining_bytes string=read_string
zookeeper.file_formats.transactions TransactionEffect paths=created_and_deleted_paths
zookeeper.file_formats.transactions TransactionHeader request=cxid time=time_ms
zookeeper.file_formats.transactions ZnodeChange creates=is_create deletes=is_delete null=data_is_null
zookeeper.file_formats.tree_summary MissingAclTracker follow=apply_transaction
zookeeper.file_formats.tree_summary TreeSummary nodes=znode_count
zookeeper.file_formats.znode_tree Stat created=children_ever_created owner=ephemeral_owner
zookeeper.file_formats.znode_tree Subtree follow=apply_transaction load=load_snapshot signs=relevant_byte_patterns
zookeeper.file_formats.znode_tree Znode has_session=is_owned_by_session null=data_is_null value=data_or_none
zookeeper.process.server_service PidFileService age=uptime_seconds check=check_can_start moved=total_io_bytes
zookeeper.process.server_service PidFileService out_of_memory=ran_out_of_memory
zookeeper.process.server_service RunningProcess started=start_ticks
zookeeper.process.systemd_service SystemdService age=uptime_seconds check=check_can_start moved=total_io_bytes
zookeeper.process.systemd_service SystemdService out_of_memory=ran_out_of_memory
zookeeper.protocol.client_session Session confirm=confirm_quorum_and_identity hide_configuration=restrict_config_acl_if_tree_empty
zookeeper.protocol.client_session Session identity=read_identity prove=write_identity_znode renew=reset_deadline
zookeeper.protocol.client_session Session view=read_configuration_and_identity wait=await_result
zookeeper.server NodeServer ask=query_stats compare=compare_with_leader confirm=confirm_quorum process=inspect_process
zookeeper.server NodeServer prove=write_identity_znode pulse=probe_health view=read_configuration_and_identity
zookeeper.server NodeServer watch_connections=set_quorum_tcp_timeouts
"""
_LINES = TABLE.splitlines()


class Alias:
    """A class attribute that reads and writes another attribute."""

    def __init__(self, present_name: str) -> None:
        self.present_name = present_name

    def __get__(self, instance: object, owner: type) -> object:
        return getattr(owner if instance is None else instance, self.present_name)

    def __set__(self, instance: object, value: object) -> None:
        setattr(instance, self.present_name, value)


def add_aliases(module: ModuleType) -> None:
    """Give the kept classes of a module their former members."""
    prefix = module.__name__.removeprefix("zkboot.") + " "
    for _, class_name, *pairs in (line.split() for line in _LINES if line.startswith(prefix)):
        for pair in pairs:
            former_name, present_name = pair.split("=")
            setattr(getattr(module, class_name), former_name, Alias(present_name))
