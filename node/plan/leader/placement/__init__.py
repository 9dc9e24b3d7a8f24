"""On which host a container runs, and why."""
