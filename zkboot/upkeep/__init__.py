"""This package creates, copies and prunes backups on a member, mostly from timers. `zkboot.backup` defines their format."""
