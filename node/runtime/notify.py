"""Calls listeners in turn; the error of one is logged, and reaches neither the others nor the caller."""

import logging
from collections.abc import Callable, Iterable
from typing import TypeVarTuple

from node.runtime.logs import trace_error

Ts = TypeVarTuple("Ts")

log = logging.getLogger("corral.listeners")


def notify(listeners: Iterable[Callable[[*Ts], object]], *args: *Ts) -> None:
    """Call every listener."""
    for listener in listeners:
        try:
            listener(*args)
        except MemoryError:
            raise
        except Exception as error:
            log.error("a listener failed, and the others go on: %s", trace_error(error))
