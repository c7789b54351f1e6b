"""The manual, typed."""
