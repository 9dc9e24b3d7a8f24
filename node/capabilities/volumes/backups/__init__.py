"""Backups and restores of the volumes of this host."""
