"""The I/O of the overlay: reads links, routes and rules of a host, and carries out the plans of node.plan.host.overlay.

Only this folder uses pyroute2, nft, iptables and wireguard-go.  It decides nothing.
"""
