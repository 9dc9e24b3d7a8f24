"""Docker Swarm on the hosts of an environment."""
