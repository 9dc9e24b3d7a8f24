"""The base class of commands, which are the changes of the cluster state that the Raft log records."""

import sys
from typing import TYPE_CHECKING, Any, ClassVar, Literal

import msgspec

from node.model import Table


class CommandType(msgspec.StructMeta):
    """Metaclass that adds the fields `who` and `is_restricted` to each command.

    Command itself cannot have them: many commands inherit the fields of a second struct, and Python allows slots from
    one base class only.
    """

    def __new__(cls, name: str, bases: tuple[type[Any], ...], namespace: dict[str, Any], **config: Any) -> Any:
        if bases != (msgspec.Struct,):
            fields = {**_annotations_in(namespace), "who": str, "is_restricted": bool}
            namespace.update(__annotations__=fields, who="", is_restricted=False)
        return super().__new__(cls, name, bases, namespace, **config)


def _annotations_in(namespace: dict[str, Any]) -> dict[str, Any]:
    """Return the annotations of a class body; since Python 3.14 it has a function that computes them (PEP 649)."""
    if sys.version_info >= (3, 14):
        import annotationlib

        if annotate := annotationlib.get_annotate_from_class_namespace(namespace):
            return annotationlib.call_annotate_function(annotate, annotationlib.Format.VALUE)
    return dict(namespace.get("__annotations__", {}))


class Command(
    msgspec.Struct,
    frozen=True,
    kw_only=True,
    forbid_unknown_fields=True,
    omit_defaults=True,
    tag=True,
    metaclass=CommandType,
):
    """Base of all commands except Batch.  Its subclasses are the complete list."""

    BY: ClassVar[Literal["people", "host", "leader"]]
    """Who may submit the command, as enforced by node.plan.authorization.

    `people`: any node, for an API client.  `host`: a host, about itself.  `leader`: the leader's planners and
    admission.
    """
    SINCE: ClassVar[int] = 1
    """The feature level that introduced the command."""
    MAKES: ClassVar[Table | None] = None
    """The table to which it adds one row, if that row has only the command's fields and planners add nothing."""
    CHANGES: ClassVar[Table | None] = None
    """The table in which it changes fields of the row `id`.  The quotas derive the needed room from these two, unless
    node.plan.leader.quotas.growth has a rule for the command."""

    if TYPE_CHECKING:
        who: str = ""
        """The requester, as shown in the history of the changed resources; empty: the cluster itself."""
        is_restricted: bool = False
        """Whether the requester is a restricted member; node.state.protection then checks what is written."""
