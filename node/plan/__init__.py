"""Planners: pure functions that compare the desired with the actual state, and return steps with their reasons."""
