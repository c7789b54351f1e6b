"""The server's process: its JVM command line, its start and stop, and the reasons why it cannot join."""
