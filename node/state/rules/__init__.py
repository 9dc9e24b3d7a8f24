"""Validation of user input: names, launch configs and their parts."""
