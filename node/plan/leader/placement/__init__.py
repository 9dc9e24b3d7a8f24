"""The scheduler: chooses a host for each container, and explains the choice."""
