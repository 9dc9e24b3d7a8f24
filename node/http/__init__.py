"""HTTP for all parts: the server, the client for URLs, the SSRF guard, and the message parser."""
