"""Feeds this host's DNS server with the zone, and checks what it answers."""
