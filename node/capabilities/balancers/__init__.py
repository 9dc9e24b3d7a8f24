"""Runs the load balancers of this host: `part` is always there, and loads `haproxy` with the first balancer."""
