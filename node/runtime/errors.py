"""Errors that end the daemon. After other errors, its supervisor restarts only the background task that failed."""


class FatalError(Exception):
    """An error that ends the whole daemon when a background task raises it."""


class CannotRunError(FatalError):
    """The daemon cannot run on this host until an operator intervenes. The message says why, and what to do."""
