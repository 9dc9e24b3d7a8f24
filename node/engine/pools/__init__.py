"""Pools: folders on btrfs, in which the volumes of a stack share a subvolume that is copied by snapshots.

Volumes reach their pool by symbolic links. Bind options would change every launch config and could not cover anonymous
volumes, and a mount would not outlast a reboot.
"""
