"""Upgrades of Corral itself: distributes the archives, installs one and restarts the daemon."""
