"""Requests to running servers: four-letter words, client sessions, the health probe, and the timeouts of quorum connections."""
