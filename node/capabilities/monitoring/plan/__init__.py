"""The pure decisions and computations of monitoring."""
