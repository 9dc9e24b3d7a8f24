"""External login providers (LDAP, GitHub, OpenID Connect): one module per kind, loaded only when in use."""
