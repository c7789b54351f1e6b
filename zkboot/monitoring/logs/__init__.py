"""Ships the instance's journal to CloudWatch Logs."""
