"""The leader's planners: pure code that derives the commands that bring the cluster to its desired state."""
