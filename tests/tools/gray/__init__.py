"""Half-dead servers with production's timing."""
