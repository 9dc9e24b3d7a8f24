"""The DNS server for service discovery: one process per host, which serves an immutable zone sent by the daemon."""
