"""Mutation testing of the code that protects data: `make mutants`."""
