"""Audit logging of API requests: building entries, redacting secrets, and writing them in batches."""
