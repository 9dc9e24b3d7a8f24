"""Runs the HAProxy load balancers of this host.

The module `part` is the entry point. It imports the module `haproxy` only once the host has a load balancer.
"""
