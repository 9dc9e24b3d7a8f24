"""The result of a command: done, or refused with a reason.

`Refused` is the stored result: replicas keep it in the state and send it to each other.  `RefusedError` is the same as
an exception: handlers in `node.state` raise it, and `Replica.submit` raises it for its caller.
"""

from collections.abc import Iterable

import msgspec

from node.model.remedies import Remedy

MAX_MESSAGE = 400
"""The longest stored refusal message, in characters. The state keeps thousands, and each may quote huge input."""
MAX_MISSING = 10


class Done(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, omit_defaults=True, tag=True):
    """A command that took effect; `id` is the row it made or changed."""

    kind: str = ""
    """The type of the row that `id` refers to, if any."""
    id: int = 0


class Refused(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, omit_defaults=True, tag=True):
    """A command that changed nothing, and why."""

    code: str
    """An error code of the API, such as NotUnique, InvalidReference, Conflict, Not Found."""
    message: str
    """What was wrong and what to try, for a person."""
    field: str | None = None
    """The input field that caused the refusal, if any."""
    missing: tuple[str, ...] = ()
    """The names that the list `field` lacks for the command to be accepted; at most MAX_MISSING."""
    remedies: tuple[Remedy, ...] = ()
    """The actions that the user can take instead, or first."""


Result = Done | Refused


class RefusedError(Exception):
    """The state refuses a command: nothing is changed.  Fields as in Refused."""

    def __init__(
        self,
        code: str,
        message: str,
        field: str | None = None,
        missing: Iterable[str] = (),
        *,
        remedies: Iterable[Remedy] = (),
    ) -> None:
        super().__init__(message)
        self.code = code
        self.field = field
        self.missing = tuple(dict.fromkeys(missing))[:MAX_MISSING]
        self.remedies = tuple(remedies)

    @classmethod
    def of(cls, refused: Refused) -> RefusedError:
        """Return the exception for a stored result."""
        return cls(refused.code, refused.message, refused.field, refused.missing, remedies=refused.remedies)

    @property
    def refused(self) -> Refused:
        """The result to store."""
        return Refused(self.code, _shorten(str(self)), self.field, self.missing, self.remedies)


def _shorten(message: str) -> str:
    """Leave out the middle of a long message: it only quotes input, and the end says what to do."""
    if len(message) <= MAX_MESSAGE:
        return message
    half = (MAX_MESSAGE - 1) // 2
    return f"{message[:half]}…{message[-half:]}"
