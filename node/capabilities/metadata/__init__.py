"""Rancher's metadata service, which tells a container about itself and its environment."""
