"""Restoring: finds a point in time in the backups and the stream, and brings it back whole, in part, or in a drill.

A restore of the whole cluster goes this way:

1. `cli.bucket.restore` opens the `Repository` that the flags name.
2. `whole.choose` finds the cluster and the `moment`, verifies it, and writes it as a `Source`.
3. `whole.restore` puts that into the record: by `operator.commands`, or by `first_record` if there is none.
4. The seed's turn (`actions.seeding.seed`) has `unpack` download it, and builds its disk from that.
"""
