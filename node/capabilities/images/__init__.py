"""Images: resolves tags, pulls, builds, and copies images between hosts without a registry."""
