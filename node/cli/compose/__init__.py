"""What `node compose` does with a project: it compares it with its stack, and changes that through the API."""
