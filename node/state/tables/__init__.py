"""Command handlers and queries of the replicated state, with one module per table."""
