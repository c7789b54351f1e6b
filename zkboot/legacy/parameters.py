"""The former names of the parameters of kept functions and classes. `legacy.arguments` lets callers go on using them."""

# Each line has the present module, the present function or class, and its renamed parameters as FORMER=PRESENT.
TABLE = """\
actions execute_action a=context
actions.context ActionContext seen=observation etag=record_etag tell=log keep=keep_alive
actions.context read_super_password a=context
actions.local_server clear_promise_on_disk a=context
actions.local_server configure_and_start_server a=context secret=super_password
actions.local_server mark_commit_point_on_disk a=context
actions.local_server prepare_tls a=context
actions.local_server restart_server a=context
actions.local_server start_server_with_own_data a=context
actions.local_server stop_server a=context
actions.local_server stop_server_and_quarantine_data a=context
actions.membership_changes abandon_launch_hook a=context
actions.membership_changes can_own_server_take_admin_request w=view
actions.membership_changes choose_reconfiguration_address a=context
actions.membership_changes complete_launch_hook a=context
actions.membership_changes complete_termination_hook a=context
actions.membership_changes confirm_quorum_and_rejoin a=context
actions.membership_changes format_reason_with_voters a=context after=configuration
actions.membership_changes join_ensemble a=context
actions.membership_changes leave_ensemble a=context
actions.membership_changes reconfigure_and_report a=context
actions.membership_changes request_reconfiguration a=context done=on_committed
actions.membership_changes require_no_new_data a=context
actions.membership_changes require_quorum_without_this_node a=context
actions.promises is_report_current a=context
actions.promises other_serving_ids a=context
actions.promises report_disk_state a=context
actions.promises stop_server_and_recheck_disk a=context
actions.promises stop_server_for_intent a=context
actions.promises withdraw_promise a=context
actions.seeding begin_reseed a=context
actions.seeding begin_restore a=context
actions.seeding build_and_start_seed a=context
actions.seeding build_next_generation_record a=context whose=data_identity
actions.seeding build_restore_record a=context
actions.seeding create_cluster a=context
actions.seeding download_backup_to_quarantine a=context
actions.seeding highest_known_epoch a=context
actions.seeding mark_generation_created a=context
actions.seeding prove_quorum a=context
actions.seeding read_restored_backup_identity a=context
actions.seeding start_seed_in_same_cycle a=context
actions.state_writes add_own_claim a=context
actions.state_writes build_own_claim a=context beside=existing_claims restarting=restarting_instance_id
actions.state_writes claim_server_id a=context
actions.state_writes recreate_lost_record a=context
actions.state_writes replace_observed_record a=context new=new_record name=step_name
actions.state_writes report_joining a=context
actions.state_writes report_membership_if_changed seen=observation
actions.state_writes require_record_unchanged a=context
actions.state_writes server_ids_in_use a=context
actions.state_writes update_record_with_retry a=context name=step_name
actions.state_writes write_own_report seen=observation last=is_shutdown_report
actions.state_writes write_own_report_as_step a=context
aws.backup_bucket S3BackupStore quick=fail_fast
aws.backup_bucket S3MultipartUpload target=upload_arguments part=part_bytes checksum=build_checksum_arguments
aws.cloudwatch_logs StoredLogEvent time=timestamp_ms
aws.imds ImdsClient group_of=find_group_name
aws.proxy use_system_ca_bundle core=botocore_session
aws.session ClientCache credentials=credentials_file more=config_overrides
aws.session parse_response_date answer=response
aws.session translate_aws_errors subject=resource
backup.age_file write_newest_backup seen=newest
backup.backup_location stream_prefix_for backups=backup_prefix
backup.catalogue BackupEntry verified=verified_at damaged=damaged_at current=confirmed_current_at drilled=drill_passed_at
backup.catalogue BackupEntry differs=drill_differed_at written=manifest_written_at
backup.catalogue Catalogue date=listed_at
backup.file_selection BackupFileSet parts=files sequence=verifier
backup.file_selection DataFolders snapshots=snapshot_dir logs=log_dir largest=max_record_bytes
backup.file_selection logs_replayed_after snapshot=snapshot_zxid
backup.file_selection open_consistent_files source=folders wanted=min_zxid doubting=skip_suspect_snapshots
backup.gzip_stream iter_verified_pieces name=tarball_name archive=chunks
backup.manifest backup_name_at instant=timestamp
backup.progress call_on_progress keep=hook
backup.progress format_progress_line what=label of=unit_name
backup.progress show_progress_bar what=label of=unit_name
backup.repository BackupRepository.mark_damaged by=author
backup.repository BackupRepository.read_manifest_or_mark_damaged by=author
backup.repository BackupRepository.read_named_or_latest_manifest by=author
backup.restore_source RestoreSource name=backup_name last=end_zxid cluster_id=stream_cluster_id
backup.retention PrunePlan delete=backups_to_delete kept=keep_reasons left=incomplete_to_delete segments=segments_to_delete
backup.retention RetentionRules newest=keep_count days=keep_days daily=keep_daily weekly=keep_weekly monthly=keep_monthly
backup.retention select_backups_to_keep date=now
backup.sequence_verifier HashingReader hand_on=on_read
backup.sequence_verifier SequenceVerifier largest=max_record_bytes known=verified_snapshot
backup.store ObjectListing date=listed_at
backup.tarball ignore_progress count=byte_count
backup.tarball iter_files archive=chunks keep=on_content library=gzip_library
backup.tarball verify_tarball archive=chunks keep=on_content known=checksums_only library=gzip_library
backup.tarball write_tarball survey=file_set instant=mtime largest=max_record_bytes moved=on_progress
backup.verify verify_and_mark_backup by=author tell=log known=checksums_only
cli.command_support confirm_with_cluster_name last=last_zxid
cli.command_support run_loop_under_node_lock patience=lock_timeout
cli.history_output PastZnode moment=restore_point
cli.history_output extract_past_znode found=restore_point
cli.history_output format_history told=history place=hints
cli.history_output format_history_json told=history
cli.history_output format_znode_json told=past_znode
cli.history_output format_znode_text told=past_znode
cli.log_search format_event_json told=event
cli.log_search format_event_text told=event
cli.log_search search_events asked=query
cli.node_status ServerStats unknown=counters_unknown
cli.node_status Status turn=cycle
cli.node_status_output format_plan_json turn=cycle
cli.node_status_output format_plan_text turn=cycle
cli.node_status_output format_status_json told=status
cli.node_status_output format_status_text told=status
cli.node_status_output format_unmatched_rows_json turn=cycle
cli.node_status_output format_unmatched_rows_text turn=cycle
cli.parser Parser given=args more=kwargs
cli.watch redraw_forever look=render pause=interval_seconds
errors EndedBySignal number=signal_number left=remaining_work
errors remaining_work_on_signal left=remaining_work
files rename_durably old=old_path new=new_path
files replace_atomically new=temporary_path
host.blank is_disk_blank start=first_bytes
loop.backoff addresses_to_poll seen=observation
loop.backoff backoff_seconds times=repeat_count
loop.backoff has_started_server latest=result
loop.backoff is_cluster_creatable_or_created seen=observation known=known_reports
loop.backoff is_waiting_for_change latest=result
loop.backoff make_change_detector latest=result
loop.backoff poll_until_changed changed=has_changed seconds=timeout_seconds pause=interval_seconds
loop.backoff quorum_loss_grace_seconds_left latest=result
loop.backoff sleep_between_cycles latest=result times=repeat_count
loop.backoff summarize_server_states latest=result answers=server_stats
loop.backup_lookup add_backup_if_relevant seen=observation
loop.backup_lookup can_backup_affect_decision seen=observation
loop.cycle CycleResult sentence=message peers=server_stats etag=record_etag
loop.cycle enable_quick_checks notes=node_state
loop.cycle log_nothing latest=result
loop.cycle observe_and_decide notes=node_state
loop.cycle run_action_and_housekeeping notes=node_state found=observed say=log
loop.cycle run_cycle say=log only=allowed_actions
loop.cycle track_decision_conditions notes=node_state
loop.cycle_commands bootstrap_node say=log
loop.cycle_commands explain_missing_instances latest=result
loop.cycle_commands has_left_ensemble latest=result
loop.cycle_commands is_healthy latest=result
loop.cycle_commands leave_and_stop say=log
loop.cycle_commands make_logger_explaining_missing_instances say=log
loop.cycle_commands make_logger_skipping_redundant_healthy say=log
loop.cycle_commands recover_node say=log wanted=is_lock_awaited
loop.cycle_commands run_cycles_until say=log seconds=timeout_seconds done=is_done
loop.cycle_commands wait_for_instances say=log
loop.cycle_commands with_missing_instances_reason latest=result
loop.cycle_commands with_timeout_message latest=result result=outcome
loop.cycle_log DeduplicatingLogger write=format_line
loop.cycle_log format_json_line sentence=message facts=fields
loop.cycle_log format_text_line sentence=message facts=fields
loop.fact_gathering ObservedState etag=record_etag peers=server_stats
loop.fact_gathering describe_unmanaged_server peers=server_stats
loop.fact_gathering mark_damaged_if_files_deleted server=own_stats notes=node_state patience=grace_seconds
loop.fact_gathering observe_cluster notes=node_state
loop.fact_gathering read_instance_identity notes=node_state
loop.lifecycle_hooks describe_termination_deadline seen=observation
loop.lock hold_node_lock patience=timeout_seconds say=log
loop.pause Pause left=seconds_left by=requested_by
loop.pause begin_pause by=requested_by
loop.pause end_pause by=requested_by
loop.pause read_pause_or_cached notes=node_state certain=must_be_fresh
loop.quick_check QuickCheckFacts state=node_state generation=generation_file answer=server_stats
loop.quick_check QuickCheckFacts audit_interval=full_check_interval stored=has_snapshot_and_log
loop.quick_check QuickCheckFacts certificate_days=days_until_renewal mismatch=digest_mismatch
loop.quick_check seconds_until_full_check audit_interval=full_check_interval
loop.quorum_discovery build_quorum leader=leader_address peers=server_stats
loop.quorum_discovery find_quorum peers=server_stats stalled=stalled_address
loop.report_reading read_needed_reports strangers=unclaimed_members observes=is_observer
loop.report_reading reporting_instances_to_describe strangers=unclaimed_members
loop.unknown_facts read_or_unknown ask=read
migrate.adopt adopt_data_and_server_id known=existing_record through=member_address
migrate.adopt adopt_live_member say=log through=member_address
migrate.adopt adopt_sole_survivor found=observed
migrate.adoption_checks describe_settings_to_add file=settings_path
migrate.adoption_checks fetch_live_conf through=member_address
migrate.adoption_checks require_adoptable through=member_address given=is_explicit file=settings_path
migrate.backup_import import_as_backup asked=request tell=log
migrate.former_settings SettingsComparison missing=settings_to_add impossible=obstacles changed=change_notices
migrate.former_settings compare_settings theirs=former_properties live=live_conf given=is_explicit
migrate.import_files ImportFolders snapshots=snapshot_dir logs=log_dir alone=is_single_snapshot
migrate.import_files locate_or_extract_files folder=work_dir
migrate.snapshot_conversion ConvertedSnapshot survey=file_set
migrate.snapshot_conversion convert_to_snapshot asked=request tell=log
model.cycle Decision marks=marks_disk_replaced hook=hook_to_extend whole=lossless tls=tls_stage warns=has_warning
model.cycle Decision advises=has_advice
model.cycle Observation places=resource_names vitals=health pause=pause_notice starts=rapid_starts since_start=seconds_since_start
model.cycle Observation since_report=seconds_since_report tls_wish=desired_tls_stage moved=move_notice named=listed_in_dns
model.cycle Observation parameter=ssm_marker copy=copy_restore_advice copy_ahead=newer_backup_in_copy
model.facts BackupSummary unread=stream_read_error
model.facts Disk torn=has_torn_log
model.facts Group zones=zone_count
model.facts Limits any_age=lossless_restore_at_any_age named=dns_drain_seconds
model.facts ServerProcess moved=io_bytes unanswered=unresponsive
model.stored Report last=is_shutdown_report tls_wish=desired_tls_stage
monitoring.logs.batches LogEvent time=timestamp_ms
monitoring.logs.batches build_log_event time=timestamp_ms
monitoring.logs.batches clamp_future_timestamps now=now_ms
monitoring.logs.journal JournalEntry place=position time=timestamp_ms
monitoring.logs.journal JournalReader place=position
monitoring.logs.journal count_missing_entries before=previous now=current
monitoring.logs.log_shipper CollectedEntries place=end_position
monitoring.logs.log_shipper JournalShipper target=sink prefix=stream_prefix path=position_path tell=log stopped=should_stop
monitoring.logs.log_shipper load_position tell=log
monitoring.logs.log_shipper save_position place=position
monitoring.metrics MetricDefinition each=per_instance
monitoring.metrics build_emf_document instance=instance_id more=extra_fields
monitoring.metrics_collector collect_metrics verdict=outcome
monitoring.metrics_collector publish_metrics verdict=outcome
node_protocols ServerStats late=mntr_timed_out znodes=znode_count
operator.ca_rotation RotationStep said=message
operator.ca_rotation plan_next_rotation_step known=authorities client=client_file
operator.forced_recovery describe_data_loss latest=last_cycle
operator.forced_recovery start_new_generation say=log live=replace_live
operator.forced_recovery stop_members_and_become_seed say=log seen=observation
operator.forced_recovery write_intent found=observed live=replace_live
operator.member_stop find_members_not_yet_stopped latest=last_cycle
operator.member_stop have_reports_changed before=previous_etags
operator.member_stop wait_for_members_to_stop say=log seen=observation
operator.member_wakeup build_action_context found=observed
operator.member_wakeup wake_members seen=observation
operator.preconditions explain_why_ensemble_may_serve seen=observation
operator.preconditions explain_why_node_cannot_reseed seen=observation
operator.preconditions is_already_restoring seen=observation
operator.preconditions require_record found=observed
parallel map_in_threads at_once=max_threads
policy conditions_to_time w=view
policy decide_by_table seen=observation
policy.canary abandon_if_superseded w=view
policy.canary describe_canary_defect found=comparison
policy.canary describe_waiting_canary w=view
policy.canary is_canary_under_comparison w=view
policy.canary wait_for_comparison w=view
policy.cluster_creation advise_adoption w=view where=prefix
policy.cluster_creation build_seed w=view
policy.cluster_creation can_build_seed_disk w=view
policy.cluster_creation create_cluster w=view
policy.cluster_creation describe_former_cluster_traces w=view
policy.cluster_creation halt_for_lost_record w=view
policy.cluster_creation is_only_ssm_marker_left w=view
policy.cluster_creation list_former_cluster_traces w=view
policy.cluster_creation must_wait_to_create_cluster w=view
policy.cluster_creation own_report_matches_disk w=view
policy.cluster_creation should_wait_for_seed w=view
policy.cluster_creation wait_for_instances w=view
policy.cluster_creation wait_for_seed w=view
policy.cluster_view ClusterView seen=observation
policy.conflicts advise_listing_record_versions w=view
policy.conflicts describe_identity_conflict w=view
policy.conflicts halt_or_stop_for_intent w=view
policy.conflicts has_operator_intent w=view
policy.dns_names plan_dns_changes name=cluster_dns_name serving=serving_addresses members=member_ids present=existing
policy.dns_names server_dns_name name=cluster_dns_name
policy.joining add_self_to_ensemble w=view
policy.joining decide_join_step w=view
policy.joining describe_data_to_quarantine w=view
policy.joining describe_unknown_join_fact w=view
policy.joining members_unaware_of_observer_group w=view
policy.joining needs_second_joiner w=view
policy.joining server_runs_as_joiner w=view
policy.joining should_stop_awaiting_second_joiner w=view
policy.joining start_joining w=view text=reason
policy.joining wait_for_unknown_join_fact w=view
policy.leader_reconfiguration choose_voter_to_demote w=view
policy.leader_reconfiguration decide_next_reconfiguration w=view
policy.leader_reconfiguration describe_delayed_termination w=view
policy.majority_lost advise_on_unmanaged_server w=view
policy.majority_lost backup_is_newer_than_survivors w=view
policy.majority_lost cluster_never_had_data w=view
policy.majority_lost create_cluster_again w=view
policy.majority_lost describe_backup_versus_survivors w=view
policy.majority_lost describe_last_known_data w=view
policy.majority_lost describe_lost_voters w=view
policy.majority_lost describe_non_voter_reports w=view
policy.majority_lost halt_with_recovery_choices w=view
policy.majority_lost instances_without_valid_report w=view
policy.majority_lost is_too_early_to_recover w=view
policy.majority_lost list_replaced_generation_data w=view
policy.majority_lost may_restore_automatically w=view
policy.majority_lost newest_backup_covers w=view
policy.majority_lost remaining_grace_seconds w=view
policy.majority_lost reseed_from_newest_survivor w=view
policy.majority_lost restore_newest_backup w=view
policy.majority_lost wait_for_election w=view
policy.majority_lost wait_for_reports w=view
policy.member decide_for_serving_member w=view
policy.member decide_routine_duty w=view
policy.member give_up_vote_if_observer w=view
policy.member is_stopped_or_unadopted w=view
policy.member is_waiting_in_launch_hook w=view
policy.member mark_created_once_majority_serves w=view
policy.member rejoin_for_damaged_disk w=view
policy.member rewrite_missing_record w=view
policy.member start_or_rejoin_member w=view
policy.member wait_or_restart w=view
policy.no_quorum correct_report_or_stop w=view
policy.no_quorum describe_unknown_recovery_fact w=view
policy.no_quorum has_unreported_disk_loss w=view
policy.no_quorum is_stuck_without_quorum w=view
policy.no_quorum joining_report_is_obsolete w=view
policy.no_quorum must_correct_report_or_stop w=view
policy.no_quorum node_is_voter w=view
policy.no_quorum record_allows_start w=view
policy.no_quorum server_runs_on_unusable_data w=view
policy.no_quorum should_withdraw_promise w=view
policy.no_quorum start_with_own_data w=view
policy.no_quorum wait_for_unknown_recovery_fact w=view
policy.no_quorum why_server_must_stop w=view
policy.node_view NodeView seen=observation
policy.pending_reconfiguration describe_stalled_reconfiguration w=view
policy.pending_reconfiguration leader_cannot_commit_reconfiguration w=view
policy.pending_reconfiguration pending_reconfiguration_is_obsolete w=view
policy.pending_reconfiguration set_aside_obsolete_proposal w=view found=decision
policy.pending_reconfiguration voter_may_have_committed w=view
policy.ranking DataCopy archive=quarantined
policy.reports next_report_state seen=observation due=interval_elapsed
policy.reports reported_state_of_disk seen=observation
policy.row_helpers condition_has_lasted w=view
policy.row_helpers describe_epoch_conflict w=view
policy.row_helpers describe_replaced_generation w=view
policy.row_helpers find_own_unadopted_server w=view
policy.row_helpers make_decision change=reconfiguration
policy.row_helpers seconds_without_serving w=view
policy.row_helpers server_start_has_timed_out w=view
policy.row_helpers wait_for_adoption w=view
policy.start_configuration choose_election_configuration a=context own=on_disk
policy.start_configuration choose_replacement_configuration a=context own=on_disk
policy.start_configuration find_proposal_committed_by_peers w=view
policy.start_configuration newest_reported_configuration a=context
policy.start_configuration seed_only_configuration a=context
policy.start_configuration with_self_as_observer known=configuration me=own_server
policy.start_configuration with_self_as_voter a=context known=configuration
policy.survivor_view SurvivorView seen=observation
policy.table Row compares_backups=needs_newest_backup
policy.table failed_conditions_above_row w=view row=row_number
policy.table first_failed_condition_of_row number=row_number w=view
policy.terminating decide_termination_step w=view
policy.terminating describe_other_member_changes w=view change=reconfiguration own=own_entry
policy.terminating is_not_a_known_voter w=view
policy.terminating leave_ensemble w=view why=reason own=own_entry change=reconfiguration
policy.terminating node_has_no_cluster_data w=view
policy.terminating own_entry_even_if_unadopted w=view
policy.terminating plan_own_removal w=view own=own_entry
policy.terminating plan_removal_keeping_quorum w=view
policy.terminating terminate_last_member w=view left=situation
policy.terminating termination_may_continue w=view
policy.terms failure_tolerance serving=serving_count voters=voter_count
policy.terms majorities_intersect some=voters others=other_voters
policy.terms majority_of voters=voter_count
policy.terms voter_count_for_capacity desired=desired_capacity
policy.trust describe_files_deleted_while_serving served=served_zxid
policy.trust leader_has_outdated_configuration led=leader_configuration epoch=leader_epoch
record.store read_report listed=listing_entry
record.store read_reports listed=listing
restore.drill DrillTimings unpacking=unpack_seconds start=start_seconds
restore.drill append_stream_timed stream=chain
restore.drill describe_passed_drill stream=chain wanted=expected_tree found=loaded_tree took=timings age=age_seconds
restore.drill describe_tree_difference wanted=expected_tree found=loaded_tree
restore.drill read_loaded_tree last=last_zxid
restore.drill require_equal_trees wanted=expected_tree found=loaded_tree last=last_zxid
restore.drill run_drill by=node_name tell=log
restore.execution execute_restore_plan say=log chosen=plan live=replace_live
restore.file_writer prefetch_chunks pieces=chunks
restore.first_record create_record_for_restore whole=lossless
restore.first_record describe_nodes_with_data seen=observation
restore.first_record explain_why_creation_is_blocked seen=observation
restore.history_reader ZnodeEvent instant=timestamp what=action
restore.history_reader ZnodeHistory whole=chain cleared=recursive_delete unread_backups=unread_backup_count
restore.history_reader read_znode_history below=include_descendants
restore.live_subtree read_live_subtree top=root without=excluded_paths
restore.past_znodes read_znodes_at found=chain
restore.planning find_interrupted_restore_point me=own_instance_id
restore.planning list_skipped_backups listed=listing point=restore_point
restore.plans RestorePlan last=last_zxid instant=last_timestamp gap=gap_reason age=age_seconds had_all=had_all_writes
restore.plans RestorePlan differed=failed_drill recorded=cluster_has_record whole=lossless
restore.plans RestoreRequest name=backup_name adopt=allow_other_cluster end=confirmed_end of=source_cluster_id
restore.plans RestoreRequest planned=planned_move
restore.scratch_server ScratchServer heap=heap_bytes
restore.scratch_server compute_heap_for_backup memory=memory_bytes created=created_bytes
restore.scratch_server compute_heap_for_files memory=memory_bytes
restore.scratch_server provision_scratch_server stream=stream_size
restore.scratch_server require_memory_and_disk heap=heap_bytes stream=stream_bytes
restore.seed_files compute_needed_bytes_by_disk stream=stream_bytes
restore.seed_files describe_disk_shortage stream=stream_bytes
restore.seed_files require_disk_space stream=stream_bytes
restore.seed_files summarize_backup age=age_seconds
restore.seed_files summarize_backup_with_stream last=last_zxid age=age_seconds
restore.source_selection describe_foreign_backup own=own_cluster_id
restore.source_selection select_backup listed=listing asked=request own=preferred_cluster_id by=node_name
restore.stream_continuity StreamExtent last=last_zxid age=age_seconds beyond=gap_end_zxid
restore.stream_continuity compute_stream_extent found=listed_segments begin=after_zxid
restore.stream_continuity find_extent_after_newest_backup listed=listing
restore.stream_verifier StreamSize size=total_bytes longest=largest_record_bytes created=created_bytes
restore.stream_verifier verify_stream found=chain
restore.subtree_diff AclChange then=past now=current
restore.subtree_diff CounterAdvance then=past now=current
restore.subtree_diff SubtreePlan create=creations change=data_changes acls=acl_changes delete=deletions counters=counter_advances
restore.subtree_diff SubtreePlan keep=kept_paths
restore.subtree_diff ZnodeChange then=past now=current
restore.subtree_diff batch_into_transactions limit=max_bytes
restore.subtree_diff find_counters_to_advance now=current
restore.subtree_diff plan_subtree_restore then=past now=current
restore.subtree_restore LiveEnsemble open=open_session limit=max_transaction_bytes longest=max_request_bytes
restore.subtree_restore PastSubtree last=last_zxid instant=timestamp backup=backup_name gap=gap_reason
restore.subtree_restore apply_subtree_plan living=ensemble tell=log
restore.subtree_restore compare_with_past living=ensemble past=read_past
restore.subtree_restore format_comparison found=comparison
restore.subtree_restore format_comparison_json found=comparison
restore.subtree_restore is_in_any_subtree tops=roots
restore.subtree_restore revert_acl_changes changed=changed_acls
settings.aws_keys extract_access_keys given=file_values
settings.aws_keys format_access_key_warning origin=settings_file
settings.loading LoadedSettings origin=describe_origin file=path keys=access_keys
settings.metrics_properties build_properties port=metrics_port
settings.metrics_properties derive_provider_port port=metrics_port
settings.server_properties DocumentationRow does=treatment why=note
settings.server_properties find_restriction table=restrictions
settings.sizing compute_heap_size memory=memory_bytes
settings.sizing compute_init_limit snapshot=snapshot_bytes
settings.sizing compute_jute_extrasize heap=heap_bytes
settings.sizing compute_min_jute_maxbuffer record=record_bytes
settings.sizing estimate_max_tree_bytes heap_given=configured_heap
settings.sizing is_initial_heap_above_max heap=max_heap
settings.string_formats StringFormat words=description fits=matches never=forbidden_pattern
settings.tls_properties build_properties level=stage
settings.validation find_key_problems given=given_values
stream.committed_log CommittedLogReader folder=log_folder snapshots=snapshot_folder reached=reached_zxid largest=max_record_bytes
stream.committed_log RecordBatch after=after_zxid last=last_zxid
stream.compaction find_contiguous_spans found=sorted_segments
stream.compaction find_expired_segment_keys days=retention_days own=own_cluster_id
stream.cutoff_search Cutoff last=last_zxid upto=gap_end_zxid
stream.cutoff_search find_cutoff point=restore_point
stream.log_shipping LogShipper tell=log first=primary
stream.log_shipping VoterStatus place=voter_index voters=voter_count leads=is_leader
stream.log_shipping find_contiguous_end_zxid found=sorted_segments begin=after_zxid
stream.log_shipping seconds_until_next_upload served=status
stream.log_shipping ship_until_stopped tell=log
stream.point_in_time RestoreChain last=last_zxid instant=last_timestamp age=age_seconds gap=gap_reason parts=spans
stream.point_in_time RestorePoint instant=timestamp
stream.point_in_time describe_gap after=after_zxid upto=last_zxid
stream.point_in_time describe_upload_lag last=last_zxid
stream.point_in_time describe_upload_lag_before before=before_zxid last=last_zxid
stream.point_in_time read_chain_records found=chain
stream.replay Span after=after_zxid last=last_zxid
stream.replay Stream found=listed_segments again=list_again whose=metadata
stream.replay list_stream since=since_backup rests=include_log_tails
stream.search find_restore_chain point=restore_point differed=allow_failed_drill
stream.segments Segment after=after_zxid last=last_zxid written=written_at
stream.segments build_segment_key ensemble=identity after=after_zxid last=last_zxid
stream.segments decode_records largest=max_record_bytes
stream.segments encode_segment sent=upload_time
stream.segments find_last_time_current found=segments last=last_zxid
stream.segments parse_segment_keys rests=include_log_tails
stream.segments select_covering_segments begin=after_zxid upto=last_zxid
stream.upload_progress write_progress at=uploaded_at
text escape_unprintable kept=allowed_characters
text format_size size=size_bytes
tls.authority CertificateAuthority of=purpose
tls.authority IssuedCertificate ends=expires_at
tls.authority create_ca of=purpose below=path_length
tls.authority issue_certificate name=common_name names=alternative_names
tls.ca_parameters ClusterCas known=cas
tls.ca_parameters concatenate_ca_certificates trusted=cas
tls.ca_parameters issue_client_bundle by=issuer
tls.stage_selection choose_desired_stage known=known_stages
tls.stage_selection resolve_tls_setting known=known_stages
tls.status TlsStatus levels=stages wish=desired_mode certificate_days=certificate_days_left why_off=disabled_reason
tls.status is_renewal_overdue days=days_left
tls.tls_stages choose_compatible_stage wish=desired others=member_stages
tls.tls_stages connects_with_tls level=stage
upkeep.backup_copies copy_backup first=primary second=copy_repository confirm=renew_lease
upkeep.backup_copies copy_missing_backups first=primary second=copy_repository by=author confirm=renew_lease tell=log
upkeep.backup_copies find_stream_gap_in_either_bucket listed=originals copied=copies tell=log
upkeep.backup_copies find_uncopied_backups listed=originals copied=copies
upkeep.backup_copies is_copy_overdue listed=originals copied=copies
upkeep.backup_copies list_own_copies listed=originals tell=log
upkeep.backup_copies try_copy_missing_backups first=primary second=copy_repository held=held_lease tell=log
upkeep.backup_creation BackupStart listed=earlier_backups monotonic=monotonic_time
upkeep.backup_creation commit_manifest made=manifest held=held_lease check=before_commit
upkeep.backup_creation confirm_existing_backup_suffices begun=start found=file_set tell=log
upkeep.backup_creation create_and_verify_backup held=held_lease tell=log
upkeep.backup_creation create_cold_backup held=held_lease tell=log
upkeep.backup_creation create_hot_backup held=held_lease tell=log
upkeep.backup_creation mark_current_if_proven tell=log
upkeep.backup_creation next_backup_name listed=backups
upkeep.backup_creation upload_backup found=file_set begun=start held=held_lease tell=log
upkeep.backup_creation upload_tarball found=file_set listed=backups held=held_lease tell=log
upkeep.backup_listing BackupListing date=listed_at stream=stream_coverage meant=selected_cluster_id
upkeep.backup_listing format_listing_as_json listed=listing
upkeep.backup_listing format_listing_as_text listed=listing
upkeep.backup_listing format_prune_plan_as_json planned=plan
upkeep.backup_listing format_prune_plan_as_text planned=plan
upkeep.backup_listing load_manifests listed=backups
upkeep.cold_backup keep_server_stopped look=observe_node tell=log
upkeep.cold_backup start_server_again tell=log
upkeep.due_checks is_backup_of_older_generation listed=backups
upkeep.due_checks is_termination_stalled date=now
upkeep.due_checks seconds_overdue_by_age listed=backups
upkeep.inventory find_stream_gap listed=backups tell=log
upkeep.inventory list_own_backups counts=should_count enough=should_stop_at
upkeep.inventory update_age_file listed=backups drilled=primary_backups
upkeep.lease can_acquire_lease holder=candidate
upkeep.lease try_or_log what=failure_message tell=log
upkeep.node_facts NodeFacts wanted=required_zxid alone=is_sole_voter by_volume=due_by_volume
upkeep.prune execute_prune_plan planned=prune_plan confirm=renew_lease tell=log
upkeep.prune merge_small_segments held=held_lease tell=log
upkeep.prune plan_prune first=primary_listing
upkeep.prune prune_and_merge held=held_lease tell=log first=primary_listing
upkeep.prune reason_backup_is_foreign here=prunable_ids
upkeep.quarantine_cleanup delete_superseded_data listed=backups tell=log
upkeep.quarantine_cleanup is_superseded_by_backup archive=entry
upkeep.tasks run_manual_backup tell=log
upkeep.tasks run_manual_prune first=primary tell=log
upkeep.tasks run_scheduled_backup tell=log locked=local_lock
upkeep.tasks run_scheduled_drill first=primary tell=log
world HookWaitPeriod began=started_at ends=ends_at
world World names=dns probes=diagnostics
zookeeper.config.dynamic_config read_config_file version=default_version
zookeeper.config.pending_config write_saved_copy found=pending
zookeeper.config.tls_files PemFiles node=node_key_and_certificate members=member_cas everybody=all_cas
zookeeper.config.tls_files write_files held=tls_state contents=pem_files
zookeeper.config.zoo_cfg render_zoo_cfg znodes=znode_count
zookeeper.data.folder_contents DataFolderReader largest=max_record_bytes walks=verifier
zookeeper.data.folder_contents FolderContents torn=has_repairable_torn_log obstacles=excluded_snapshot_paths logged=has_log
zookeeper.data.folder_contents VerifiedLogRange since=after_zxid last=last_record
zookeeper.data.folder_contents detect_missing_log_end lost=damaged_snapshot_zxids last=last_zxid logs=log_folder
zookeeper.data.folder_contents is_next_zxid last=previous_zxid lost=damaged_snapshot_zxids
zookeeper.disk NodeDisk walking=verifier_class
zookeeper.file_formats.data_files LogEntry end=end_offset changes=changes_tree
zookeeper.file_formats.data_files SnapshotInfo fuzzy_end=fuzzy_end_zxid nodes=znode_count longest=largest_data_bytes
zookeeper.file_formats.data_files SnapshotInfo without_acls=paths_missing_acls
zookeeper.file_formats.data_files compute_snapshot_checksum plain=raw_file
zookeeper.file_formats.data_files list_data_files kind=prefix
zookeeper.file_formats.data_files open_decompressed plain=raw_file
zookeeper.file_formats.data_files read_records largest=max_record_bytes
zookeeper.file_formats.data_files read_znode_paths plain=raw_file
zookeeper.file_formats.data_files verify_snapshot_file largest=max_data_bytes
zookeeper.file_formats.data_files verify_snapshot_stream plain=raw_file largest=max_data_bytes
zookeeper.file_formats.data_files zxid_from_file_name kind=prefix
zookeeper.file_formats.snapshot_parser ParseSummary without_acls=paths_missing_acls longest=largest_data_bytes
zookeeper.file_formats.transactions TransactionHeader request=cxid time=time_ms
zookeeper.file_formats.transactions ZnodeChange null=data_is_null
zookeeper.file_formats.transactions decode_effect log=log_path
zookeeper.file_formats.tree_summary TreeSummary nodes=znode_count
zookeeper.file_formats.tree_summary summarize_snapshot_and_logs snapshot=snapshot_path logs=log_paths largest=max_record_bytes
zookeeper.file_formats.txnlog read_log largest=max_record_bytes known=resume_after
zookeeper.file_formats.txnlog repair_torn_log aside=temp_path largest=max_record_bytes
zookeeper.file_formats.znode_tree Stat created=children_ever_created owner=ephemeral_owner
zookeeper.file_formats.znode_tree Znode null=data_is_null has_session=is_owned_by_session
zookeeper.file_formats.znode_tree read_snapshot_znodes wanted=is_wanted
zookeeper.process.jvm build_arguments memory=memory_bytes logback=logback_path
zookeeper.process.server_service RunningProcess started=start_ticks
zookeeper.process.systemd_service parse_unit_uptime output=systemctl_show_output
zookeeper.protocol.ensemble_requests is_change_applied now=current_config
zookeeper.protocol.ensemble_requests reconfigure_ensemble done=on_committed
zookeeper.protocol.ensemble_requests write_identity_znode former=former_identity member=member_subject
zookeeper.protocol.four_letter_words add_leader_metrics answer=mntr_response
zookeeper.protocol.four_letter_words metric_value values=mntr_values
zookeeper.protocol.four_letter_words parse_mntr answer=response
zookeeper.protocol.four_letter_words parse_srvr answer=response
zookeeper.server digest_mismatch_count monitored=mntr_values
"""
_ENTRIES = [(f"zkboot.{module}", name, pairs) for module, name, *pairs in map(str.split, TABLE.splitlines())]


def former_parameter_names(target: object) -> dict[str, str]:
    """Return the former name of each renamed parameter of a function or class, by its present name."""
    path = getattr(target, "__module__", ""), getattr(target, "__qualname__", "")
    pairs = [pair.split("=") for module, name, pairs in _ENTRIES if (module, name) == path for pair in pairs]
    return {present: former for former, present in pairs}
