"""TLS between the members, and between members and clients."""
