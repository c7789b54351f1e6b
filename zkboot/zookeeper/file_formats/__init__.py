"""The bytes of snapshots and transaction logs, which are read and verified here without a server."""
