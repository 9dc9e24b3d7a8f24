"""Upgrades of Corral itself: distributes the wheel, installs it and restarts the daemon."""
