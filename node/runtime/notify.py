"""Calls a list of listeners so that an exception in one affects neither the other listeners nor the caller."""

import logging
from collections.abc import Callable, Iterable

from node.runtime.logs import trace_error

log = logging.getLogger("corral.listeners")


def notify[*Ts](listeners: Iterable[Callable[[*Ts], object]], *args: *Ts) -> None:
    """Call each listener with `args`, in order. Exceptions are logged and swallowed, except for MemoryError."""
    for listener in listeners:
        try:
            listener(*args)
        except MemoryError:
            raise
        except Exception as error:
            log.error("a listener failed, and the others go on: %s", trace_error(error))
