"""`make scale`: the calls of a turn while the ensemble grows to 255 members, and the bucket to 1,000 clusters."""
