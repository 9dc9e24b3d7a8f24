"""Converts compose files to services and back.  Pure: callers supply files and variables.

See docs/reference/compose.md.
"""
