"""The HTTP/1.1 server, with TLS and websockets, and limits for everything that a client can grow."""
