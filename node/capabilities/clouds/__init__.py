"""Machines at cloud providers: one driver for each (docs/guides/clouds.md).

Providers' lists lag, so an empty one is believed only after `quiet_after`. That assumes that no call is on its way for
ten minutes.
"""
