"""What `node compose` does with a project: it reads its stack, and carries plans out through the API."""
