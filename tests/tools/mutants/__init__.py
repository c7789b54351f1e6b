"""Mutation testing of the code that protects data, and of the code that alarms and advises: `make mutants`."""
