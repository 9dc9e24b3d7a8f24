"""Machines at cloud providers: one driver for each (docs/guides/clouds.md)."""
