"""Planners that each host runs for itself, from the state and its local observations."""
