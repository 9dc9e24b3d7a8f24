"""Planners for a service's containers: scaling, upgrades, restarts, rescheduling and self-healing."""
