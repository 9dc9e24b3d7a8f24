"""Sets up Kubernetes or Swarm on the hosts of an environment that has chosen it; loaded only there."""
