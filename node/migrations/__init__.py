"""Opens what earlier releases have stored.  See "Formats and upgrades" in docs/architecture.md."""
