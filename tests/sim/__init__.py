"""The real loop in the simulated world of tests/lab/sim."""
