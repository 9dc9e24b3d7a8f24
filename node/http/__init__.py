"""HTTP mechanisms that all parts share: the client for URLs, the SSRF guard, and the message parser."""
