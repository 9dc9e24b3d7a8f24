"""What happened to hosts, stacks, services and containers: a short list of events for each.

`node.state.history` derives the events from changes that are applied anyway, on every host alike.

Times are in epoch milliseconds.
"""

from typing import ClassVar, Literal

import msgspec

HistoryKind = Literal["host", "stack", "service", "container"]
HISTORY_KINDS: tuple[HistoryKind, ...] = ("host", "stack", "service", "container")

_PLACES = {kind: place for place, kind in enumerate(HISTORY_KINDS)}


class HistoryEvent(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Something that happened, or that happened several times in the same way."""

    COUNTER: ClassVar[str] = "history_events"
    id: int
    """In the order of time; an event that happens again gets a new one."""
    at: int
    """When it happened; the last time, if it was more than once."""
    what: str
    """One word, such as `upgrade` or `exit`."""
    who: str = ""
    """Who asked for it, in the words of the audit log; empty: the cluster itself."""
    detail: str = ""
    """What exactly, such as `scale 2 → 5`; contains no secrets."""
    why: str = ""
    """The reason, or what it waits for."""
    slots: tuple[int, ...] = ()
    """The numbers, within their service, of the containers concerned; empty if the event concerns the service itself.
    """
    part: str = ""
    """The name of the sidekick (sidecar container) concerned, if any."""
    hosts: tuple[int, ...] = ()
    """The hosts on which these containers are."""
    times: int = 1
    first: int | None = None
    """When it happened first, if it was more than once."""
    waiting: tuple[int, ...] = ()
    """The ids of the containers for which the event is still in progress. 0 stands for the history's own object."""
    ended: int | None = None
    """When it was over."""
    outcome: str = ""
    """The state that it led to."""


class History(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """What happened to one object; containers of a service share its history."""

    id: int
    """The object's id and kind in one number: see `history_id`."""
    environment_id: int
    name: str
    """The object's full name, such as `web/nginx`: its own row may be gone."""
    stack_id: int | None = None
    removed: int | None = None
    """When the object was removed."""
    events: tuple[HistoryEvent, ...] = ()
    """Oldest first."""

    @property
    def kind(self) -> HistoryKind:
        return HISTORY_KINDS[self.id % len(HISTORY_KINDS)]

    @property
    def of(self) -> int:
        """The object's id in its own table."""
        return self.id // len(HISTORY_KINDS)


def history_id(kind: HistoryKind, row_id: int) -> int:
    """Return the id of an object's History. It is computed from kind and row id, so no lookup table is needed."""
    return row_id * len(HISTORY_KINDS) + _PLACES[kind]
