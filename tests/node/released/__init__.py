"""What each released feature level consists of."""
