"""Fetches the catalogs with git, and keeps a copy of each on every host."""
