"""Logins through other servers: one file for each kind, loaded only when it is in use."""
