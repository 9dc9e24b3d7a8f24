"""The base classes of errors that end the daemon instead of restarting one of its parts."""


class FatalError(Exception):
    """An error that the supervisor passes on instead of restarting the part."""


class CannotRunError(FatalError):
    """This host cannot run a node until a person acts; the message says why and what to do."""
