"""The implementation of `node compose`: loads a project, compares it with its stack, and applies plans via the API."""
