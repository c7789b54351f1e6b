"""Publishes a node's metrics to CloudWatch and Prometheus, and ships its journal to CloudWatch Logs."""
