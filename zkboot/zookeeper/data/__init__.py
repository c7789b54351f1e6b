"""The data folder: what a server would load from it, the repairs before a start, and the quarantine."""
