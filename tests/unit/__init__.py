"""Single functions and commands, without a server."""
