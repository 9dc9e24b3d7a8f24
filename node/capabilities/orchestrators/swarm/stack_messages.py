"""What the API asks a manager about the stacks of Swarm, and what it answers."""

from typing import Annotated, Literal

import msgspec

NAME = r"\A[A-Za-z0-9][A-Za-z0-9_.-]{0,62}\Z"
"""Docker's program must not take a name for an option."""
StackVerb = Literal["list", "create", "update", "remove"]


class StackRequest(msgspec.Struct, frozen=True, tag="stacks"):
    """A question about all stacks, or a change of one."""

    verb: StackVerb
    name: Annotated[str, msgspec.Meta(pattern=NAME)] | None = None
    templates: dict[str, str] = {}
    answers: dict[str, str] = {}
    external_id: str | None = None
    """None keeps it."""

    def __repr__(self) -> str:
        return f"StackRequest({self.verb}, {self.name})"


class SwarmStack(msgspec.Struct, frozen=True):
    """All that has one name in Docker's label for stacks."""

    name: str
    service_count: int = 0
    external_id: str = ""
    warnings: tuple[str, ...] = ()
    """Of the deployment that is being answered."""
    is_removed: bool = False


class StackAnswer(msgspec.Struct, frozen=True):
    """The stacks, or the one that was changed, or a refusal as the API words it."""

    stacks: tuple[SwarmStack, ...] = ()
    code: str = ""
    detail: str = ""
    field: str | None = None
