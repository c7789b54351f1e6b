"""A short part of each long run of tests/tools, and the tests of these tools."""
