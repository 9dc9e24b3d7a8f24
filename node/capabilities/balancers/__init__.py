"""Runs the HAProxy load balancers of this host.

The module `part` is the entry point. It imports the module `haproxy` only once the host has a load balancer.

A *layout* needs a reload when it changes, and its *targets* do not. `haproxy.cfg` always has the last layout that
HAProxy has accepted, so a new daemon can go on with it. Each round compares HAProxy's layout and servers with the file,
so nothing has to be remembered of commands that were sent.
"""
