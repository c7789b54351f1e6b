"""Restoring: finds a point in time in the backups and the stream, and brings it back whole, in part, or in a drill."""
