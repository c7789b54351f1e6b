"""`make chaos`: every fault of the lab at every moment, on real servers, with one report."""
