"""Restores: brings the data at a restore point back, for the whole cluster, for one subtree, into a folder, or in a drill.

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

The other commands begin with the same search:

| command | modules |
|---|---|
| `restore --path` | `subtree_restore`, with `past_znodes`, `live_subtree` and the other `subtree_` modules |
| `restore --path --session` | `session_undo`, with `session_selection` and `session_changes` |
| `restore --to` | `datadir_export` |
| `verify --drill` | `drill`, with `scratch_server` |
| `history` | `history_reader`, with `stream_coverage`, `history_undos`, `session_runs` and `shell_loops` |
| `top` | `tree_usage` |
"""
