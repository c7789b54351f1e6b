"""`test_public.py` runs the tests of the former names, in a process that has those names."""

collect_ignore_glob = ["test_former_*.py"]
