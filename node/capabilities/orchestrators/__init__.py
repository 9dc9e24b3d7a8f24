"""Sets up Kubernetes or Docker Swarm on the hosts of an environment (an isolated group of hosts).

An orchestrator's code is loaded only where it is needed.
"""
