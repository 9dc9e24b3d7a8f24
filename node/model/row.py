"""Base classes for the rows of the replicated cluster state's tables. Times are in epoch milliseconds."""

from typing import Any, ClassVar, get_type_hints

import msgspec


class RowType(msgspec.StructMeta):
    """Lets a row inherit the fields of a second struct, such as those that it shares with a command.

    Python allows slots from one base class only, so the fields of the others are declared again on top of it.
    """

    def __new__(cls, name: str, bases: tuple[type[Any], ...], namespace: dict[str, Any], **config: Any) -> Any:
        first, *others = bases
        for other in others:
            declared: dict[str, Any] = {"__annotations__": get_type_hints(other, include_extras=True)}
            for field in msgspec.structs.fields(other):
                options: dict[str, Any] = {"default": field.default, "default_factory": field.default_factory}
                declared[field.name] = msgspec.field(name=field.encode_name, **options)
            first = super().__new__(cls, other.__name__, (first,), declared, kw_only=True)
        return super().__new__(cls, name, (first,), namespace, **config)


class Row(
    msgspec.Struct,
    frozen=True,
    gc=False,
    kw_only=True,
    forbid_unknown_fields=True,
    omit_defaults=True,
    metaclass=RowType,
):
    """Base class of table rows: id, uuid, and the times of creation and removal."""

    COUNTER: ClassVar[str] = ""
    """The name of the counter that gives the next id; empty for the table's own counter.

    Types whose API ids have the same prefix share a counter, so that an id such as `1c3` is unambiguous.
    """

    id: int
    uuid: str
    created: int
    removed: int | None = None
    """When the row became `removed`; it stays visible for a while and is dropped later."""


class StatefulRow(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A row with a life cycle: `since` tells how long it has been in its state."""

    since: int | None = None
    """When the row entered its present state, set by `node.state.txn`."""
