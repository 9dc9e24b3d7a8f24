"""The host agent and its monitors: container reconciliation, health checks, and reports on Docker and the host."""
