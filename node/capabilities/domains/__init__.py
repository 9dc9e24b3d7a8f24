"""TLS certificates for domains: ordered through ACME, signed by an own CA, or uploaded by users."""
