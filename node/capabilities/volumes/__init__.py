"""Volumes: lists them, moves them between hosts, and backs them up with restic."""
