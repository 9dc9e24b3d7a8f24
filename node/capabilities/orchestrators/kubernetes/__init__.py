"""Kubernetes on the hosts of an environment."""
