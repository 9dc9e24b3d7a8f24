"""Compose files to services and back.  Pure: callers hand in files and variables.  See docs/compose.md."""
