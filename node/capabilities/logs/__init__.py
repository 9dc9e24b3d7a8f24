"""Kept logs: the logs of removed containers, which their hosts store under a quota and an age."""
