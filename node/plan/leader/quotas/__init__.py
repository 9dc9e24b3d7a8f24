"""Quotas on the size of the replicated state and of the Raft log."""
