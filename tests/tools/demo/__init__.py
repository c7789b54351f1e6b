"""`make demo`: what zkboot does, in about a minute, on real servers in the lab's region."""
