"""Brings a whole cluster's data at a restore point back: into the ensemble, into a folder, or in a drill.

A restore of the whole cluster passes through these functions, in this order:

1. The command's function `restore` in `zkboot.cli` opens the backup location, and builds a `plans.RestoreRequest`.
2. `planning.plan_restore` turns the request into a `plans.RestorePlan`, which the operator confirms:
   - `source_selection.select_backup` decides which cluster's data is restored.
   - `zkboot.stream.search.find_restore_chain` finds the backup and the spans of the stream that lead to the restore point.
   - `planning.verify_chain_and_capacity` verifies both, and checks that they fit this node.
   - `planned_move.check_last_stop` asks the old region whether a planned move has every write.
3. `execution.execute_restore_plan` writes the plan's `Source` into the cluster record, as an intent. If the cluster has no
   record, `first_record.create_record_for_restore` creates it. Then the command runs cycles until the ensemble serves.
4. The seed's cycle (`zkboot.actions`) calls `node_backups.NodeBackups.download_to_quarantine`. There,
   `seed_files.resolve_source` finds the backup and the spans that the record names, and `seed_files.unpack` writes them into
   the quarantine folder, through `file_writer`. The cycle builds the seed's disk from these files.
5. `active_cluster` marks the inactive one of two clusters of the same name. A rehearsal is marked before step 3.

Two other commands begin with the same search. `restore --to` is in `datadir_export`. `verify --drill` is in `drill`, with
`scratch_server`. `restore --path` is in `zkboot.subtree`.
"""
