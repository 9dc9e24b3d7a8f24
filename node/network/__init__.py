"""The containers' network: the overlay between hosts, and DNS names."""
