"""What happens next to a service's containers: scale, upgrade, restart, move, heal."""
