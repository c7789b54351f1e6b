"""Backups as the bucket has them: their format, their catalogue, and how they are verified."""
