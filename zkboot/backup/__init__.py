"""This package defines how backups are stored in a bucket, how they are listed, and how they are verified."""
