"""Monitoring: a node sends its metrics and its journal to CloudWatch."""
