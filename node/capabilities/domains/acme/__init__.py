"""How a host gets certificates for domains: keys, the check of a name, and orders at an ACME server (RFC 8555)."""
