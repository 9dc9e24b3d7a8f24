"""The protocols between nodes, as sans-I/O state machines: no sockets, disk, clock or threads."""
