"""The base class of commands, which are the changes of the cluster state that the Raft log records."""

import annotationlib
from typing import TYPE_CHECKING, Any, ClassVar, Literal

import msgspec

from node.model import Confinement, Table


class CommandType(msgspec.StructMeta):
    """Metaclass that adds the fields `who`, `is_restricted` and `confinement` to each command.

    Command itself cannot have them: many commands inherit the fields of a second struct, and Python allows slots from
    one base class only.
    """

    def __new__(cls, name: str, bases: tuple[type[Any], ...], namespace: dict[str, Any], **config: Any) -> Any:
        if bases != (msgspec.Struct,):
            fields = {**_annotations_in(namespace), "who": str, "is_restricted": bool}
            fields["confinement"] = Confinement | None
            namespace.update(__annotations__=fields, who="", is_restricted=False, confinement=None)
        return super().__new__(cls, name, bases, namespace, **config)


def _annotations_in(namespace: dict[str, Any]) -> dict[str, Any]:
    """Return the annotations of a class body, which has a function that computes them (PEP 649)."""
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
    """Base class of all commands except Batch. Defining a direct subclass registers it for decoding."""

    SUBMITTED_BY: ClassVar[Literal["user", "host", "leader"]]
    """Who may submit the command, as enforced by node.plan.authorization.

    `user`: any node, on behalf of an API client. `host`: a host, about itself. `leader`: only the Raft leader, when
    it reconciles the state or admits a host.
    """
    INSERTS_INTO: ClassVar[Table | None] = None
    """For storage quotas: the table to which the command adds one row.

    Set only if that row holds just the command's fields and the leader adds nothing for it later.
    """
    UPDATES_TABLE: ClassVar[Table | None] = None
    """For storage quotas: the table whose row `id` the command updates.

    The space that a command needs is estimated from these two tables, unless node.plan.leader.quotas.growth has a rule
    for it.
    """

    if TYPE_CHECKING:
        who: str = ""
        """The requester, as shown in the history of the changed resources; empty if the cluster acts by itself."""
        is_restricted: bool = False
        """Whether the requester has the `restricted` role, so that node.state.protection must check the change."""
        confinement: Confinement | None = None
        """Set if the requester has no privileges on hosts, so that node.state.confinement must check the change."""
