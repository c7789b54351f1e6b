"""The operator's commands that change the whole cluster: forced recovery, rolling restart, and the certificates."""
