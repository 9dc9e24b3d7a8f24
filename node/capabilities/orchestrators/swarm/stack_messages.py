"""Request and response types with which the API manages Swarm stacks on a manager host."""

from typing import Annotated, Literal

import msgspec

NAME = r"\A[A-Za-z0-9][A-Za-z0-9_.-]{0,62}\Z"
"""Pattern of a stack name. It forbids a leading dash, which the Docker CLI would take for an option."""
StackVerb = Literal["list", "create", "update", "remove"]


class StackRequest(msgspec.Struct, frozen=True, tag="stacks"):
    """A request to list all stacks, or to create, update or remove one."""

    verb: StackVerb
    name: Annotated[str, msgspec.Meta(pattern=NAME)] | None = None
    templates: dict[str, str] = {}
    """The contents of the stack's Compose file and accompanying files, by file name."""
    answers: dict[str, str] = {}
    """The values of the variables in `templates`, by variable name."""
    external_id: str | None = None
    """The new value of `SwarmStack.external_id`; None keeps the current value."""

    def __repr__(self) -> str:
        return f"StackRequest({self.verb}, {self.name})"


class SwarmStack(msgspec.Struct, frozen=True):
    """A Swarm stack: all objects that share one value of Docker's stack label."""

    name: str
    service_count: int = 0
    external_id: str = ""
    """A client's reference to the stack's origin, such as a catalog template; stored as a label."""
    warnings: tuple[str, ...] = ()
    """Warnings from the deployment that this response reports."""
    is_removed: bool = False


class StackResponse(msgspec.Struct, frozen=True):
    """The listed stacks, the changed stack, or an API error (`code`, `detail`, `field`)."""

    stacks: tuple[SwarmStack, ...] = ()
    code: str = ""
    detail: str = ""
    field: str | None = None
