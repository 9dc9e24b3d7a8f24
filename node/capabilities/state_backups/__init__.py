"""Backups of the state: their file, and how a cluster is restored from one."""
