"""The registry of the state machine's command handlers, filled by the `handles` decorator."""

from collections.abc import Callable
from typing import Any

from node.commands import Command
from node.model import Done
from node.state.txn import Txn

type Handler[C: Command] = Callable[[Txn, C], Done]
"""Applies one command by writing to the transaction, and returns its result. Raises RefusedError to reject it."""

HANDLERS: dict[type[Command], Handler[Any]] = {}
"""One handler for each command; node.state.apply imports the modules that contain them."""


def handles[C: Command](kind: type[C]) -> Callable[[Handler[C]], Handler[C]]:
    """Return a decorator that registers the handler of a command type; ValueError if it has one already."""

    def register(handler: Handler[C]) -> Handler[C]:
        if kind in HANDLERS:
            raise ValueError(f"{kind.__name__} has two handlers")
        HANDLERS[kind] = handler
        return handler

    return register
