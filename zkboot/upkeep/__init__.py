"""A member's work on the backups, mostly by its timers: makes, copies and prunes them. `backup` has their format."""
