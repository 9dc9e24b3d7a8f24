"""Runs Raft on this node: the I/O around the pure algorithm, the state machine, and the leader's reconciliation."""
