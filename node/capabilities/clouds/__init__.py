"""Machines at cloud providers: one driver for each (docs/clouds.md)."""
