"""The server's configuration files: `zoo.cfg`, the dynamic configuration, and the files for TLS."""
