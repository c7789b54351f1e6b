"""What is run by hand: the demo, benchmarks, long runs and the check in AWS. It imports only the lab."""
