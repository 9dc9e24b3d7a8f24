"""How large the state and the log may grow."""
