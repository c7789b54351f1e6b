"""Applications as the judge: clients that lock, elect, watch and count, and the check of what they experienced."""
