"""Writes the event histories of hosts, stacks, services and containers: merges repeats and limits their length.

An object keeps up to MAX_EVENTS events for RETENTION_MS; fewer in a very large cluster. User actions, events of the
object and events of its containers have equal shares, so that no kind can push out the others.

An event can stay *open* while what it describes is in progress, and is later closed with an outcome such as `running`.
"""

from collections import Counter
from collections.abc import Collection, Iterable

import msgspec

from node.model import Container, History, HistoryEvent, HistoryKind, Row, history_id
from node.state.txn import Txn

DAY_MS = 24 * 3600 * 1000
RETENTION_MS = 90 * DAY_MS
REMOVED_RETENTION_MS = 14 * DAY_MS
"""How long the history of a removed object can be read."""
REPEAT_WINDOW_MS = 3600 * 1000
"""An equal event within this time is counted as a repeat of the earlier one."""
TOGETHER_MS = 60_000
"""FOLLOW_UP_EVENTS of different containers within this time are taken to have one cause, and are merged."""
MAX_EVENTS = 50
MAX_HISTORIES = 20_000
MAX_REMOVED = 2000
"""Maximum number of histories of removed objects."""
MAX_TOTAL = 40_000
"""Soft limit on the number of events in all histories together.

Once it is reached, a history is trimmed whenever it is written, to MAX_TOTAL divided by the number of histories.
"""
MIN_EVENTS = 3
"""The number of events that a history may keep even when MAX_TOTAL is reached."""
MAX_SLOTS = 12
"""Maximum number of containers that one event names."""
MAX_BYTES = {"who": 40, "detail": 80, "why": 120}
"""Maximum UTF-8 size of each text field of an event."""
EVENT_BYTES = sum(MAX_BYTES.values()) + (3 + 3 + 5) * MAX_SLOTS + 128
"""The most that an event takes in a snapshot."""
NAME_BYTES = 320
"""Bytes allowed for each history's name when estimating the maximum size of the state."""

FOLLOW_UP_EVENTS = frozenset({"create", "place", "start"})
"""Events that usually react to another event, such as a start after an exit. Stricter rules apply to merging them."""
VARYING_REASON_EVENTS = frozenset({"disconnect", "error", "exit", "unhealthy"})
"""Events whose reason comes from a host or Docker, and may differ between repeats by a process id or a time."""


class HistoryWriter:
    """Collects the history events of one command; `save` writes them to the transaction."""

    def __init__(self, txn: Txn, who: str) -> None:
        """`who` names the user who issued the command. It is empty for the cluster's own commands."""
        self.txn = txn
        self.who = truncate_field(who, "who") if who else ""
        self._known = txn.table(History)
        self._changed: dict[int, History] = {}

    def open(self, kind: HistoryKind, row: Row, name: str, stack_id: int | None = None) -> int:
        """Open the history of the object `row`, creating it if needed, and return the history's id.

        Other methods take that id as `of`. This also updates the display `name` and the removal time stored in an
        existing history.
        """
        found = history_id(kind, row.id)
        known = self._changed.get(found) or self._known.get(found)
        if known is None:
            environment_id: int = getattr(row, "environment_id", 0)
            known = History(id=found, environment_id=environment_id, name=name, stack_id=stack_id)
        elif known.name != name or known.removed != row.removed:
            known = msgspec.structs.replace(known, name=name, removed=row.removed)
        self._changed[found] = known
        return found

    def reopen(self, kind: HistoryKind, row_id: int) -> int | None:
        """Like `open`, but return None if the object has no history, and leave its name and removal time unchanged."""
        found = history_id(kind, row_id)
        if found not in self._changed:
            if (known := self._known.get(found)) is None:
                return None
            self._changed[found] = known
        return found

    def add(
        self,
        of: int,
        what: str,
        *,
        about: Container | None = None,
        host: int | None = None,
        detail: str = "",
        why: str = "",
        lasts: bool = False,
    ) -> None:
        """Add an event of the kind `what`, such as `create`, to the history `of`.

        `about` is the container concerned and `host` the id of the host concerned, if any. `detail` says what changed,
        and `why` the cause. With `lasts`, the event stays open until `end` closes it.
        """
        event = HistoryEvent(
            id=self.txn.next_id(HistoryEvent),
            at=self.txn.at,
            what=what,
            who=self.who,
            detail=truncate_field(detail, "detail") if detail else "",
            why=truncate_field(why, "why") if why else "",
            slots=() if about is None or about.number is None else (about.number,),
            part="" if about is None else about.sidekick,
            hosts=() if host is None else (host,),
            waiting=(0 if about is None else about.id,) if lasts else (),
        )
        self._set(of, with_event(self._changed[of].events, event))

    def end(self, of: int, outcome: str, whats: Collection[str] = (), *, about: Container | None = None) -> None:
        """Close open events in the history `of`, and record `outcome` as their result.

        This affects the events of the container `about`, or if that is None, those of the object itself. If `whats` is
        not empty, only events of these kinds are closed.
        """
        events, key = self._changed[of].events, 0 if about is None else about.id
        ended = None
        for place, event in enumerate(events):
            if key in event.waiting and (not whats or event.what in whats):
                ended = ended or list(events)
                ended[place] = msgspec.structs.replace(
                    event,
                    waiting=tuple(each for each in event.waiting if each != key),
                    ended=self.txn.at,
                    outcome=outcome,
                    # What a change waited for does not matter any more once it is done.
                    why="" if event.who and not is_transitional(outcome) else event.why,
                )
        if ended is not None:
            self._set(of, tuple(ended))

    def wait(self, of: int, why: str) -> bool:
        """Record `why` as the reason that the object's own open events are unfinished; return whether there are any.

        Events about its containers are not affected, and an automatic event keeps a reason that it already has.
        """
        events = list(self._changed[of].events)
        waiting = [place for place, event in enumerate(events) if 0 in event.waiting]
        for place in waiting:
            if events[place].who or not events[place].why:
                events[place] = msgspec.structs.replace(events[place], why=truncate_field(why, "why"))
        self._set(of, tuple(events))
        return bool(waiting)

    def _set(self, of: int, events: tuple[HistoryEvent, ...]) -> None:
        self._changed[of] = msgspec.structs.replace(self._changed[of], events=events)

    def save(self) -> None:
        """Write the changed histories, trimmed to their limits."""
        for found, row in self._changed.items():
            known = self._known.get(found)
            if row is known or not row.events:
                continue
            if known is None and len(self.txn.table(History)) >= MAX_HISTORIES:
                prune_histories(self.txn, MAX_HISTORIES * 19 // 20)
            if len(row.events) > MIN_EVENTS:
                row = self._shortened(row)
            self.txn.put_uncounted(row)

    def _shortened(self, row: History) -> History:
        count = len(self.txn.table(History))
        room = MAX_EVENTS if self.txn.told < MAX_TOTAL else max(MIN_EVENTS, MAX_TOTAL // max(1, count))
        events = shortened(row.events, room, self.txn.at)
        return row if events is row.events or not events else msgspec.structs.replace(row, events=events)


def is_transitional(state: str) -> bool:
    """Whether a state leads to another one by itself, such as `activating` and `rolling-back`."""
    return state != "running" and state.partition("-")[0].endswith("ing")


def truncate_field(text: str, field: str) -> str:
    """Cut `text` to `MAX_BYTES[field]` bytes, ending it with an ellipsis if it was longer."""
    limit = MAX_BYTES[field]
    if len(text) <= limit // 4 or len(data := text.encode(errors="replace")) <= limit:
        return text
    return data[: limit - 3].decode(errors="ignore") + "…"


def with_event(events: tuple[HistoryEvent, ...], new: HistoryEvent) -> tuple[HistoryEvent, ...]:
    """Return `events` with `new` appended.

    An equal event within REPEAT_WINDOW_MS is merged into `new` as a repeat, unless a user's action lies between them.
    FOLLOW_UP_EVENTS are merged only if `new` also continues the earlier event; see `_is_next`.
    """
    for place in range(len(events) - 1, -1, -1):
        old = events[place]
        if new.at - old.at > REPEAT_WINDOW_MS:
            break
        if _is_same(old, new) and (new.what not in FOLLOW_UP_EVENTS or _is_next(events[-1], old, new)):
            again = msgspec.structs.replace(
                new,
                slots=_joined(old.slots, new.slots),
                hosts=_joined(old.hosts, new.hosts),
                waiting=_joined(old.waiting, new.waiting),
                times=old.times + 1,
                first=old.at if old.first is None else old.first,
            )
            return (*events[:place], *events[place + 1 :], again)
        if old.who:
            break
    return (*events, new)


def _is_same(old: HistoryEvent, new: HistoryEvent) -> bool:
    return (
        old.what == new.what
        and old.who == new.who
        and old.detail == new.detail
        and old.part == new.part
        and bool(old.slots) == bool(new.slots)
        and (old.why == new.why or new.what in VARYING_REASON_EVENTS)
    )


def _is_next(last: HistoryEvent, old: HistoryEvent, new: HistoryEvent) -> bool:
    """Whether `new` continues `old`: with another container, or because what led to it has happened again too."""
    is_other = new.at - old.at <= TOGETHER_MS and not set(new.slots) & set(old.slots)
    return is_other or last is old or (last.at if last.first is None else last.first) < old.at


def _joined(old: tuple[int, ...], new: tuple[int, ...]) -> tuple[int, ...]:
    if old == new or not new:
        return old
    if len(new) == 1 and (not old or new[0] > old[-1]):  # As for a new service: most are such.
        return old + new if len(old) < MAX_SLOTS else old
    return tuple(sorted({*old, *new}))[:MAX_SLOTS]


def shortened(events: tuple[HistoryEvent, ...], room: int, now: int) -> tuple[HistoryEvent, ...]:
    """Return `events` without those older than RETENTION_MS, and trimmed to at most `room` events.

    Events fall into categories, by whether a user caused them and whether they concern a service's containers. Trimming
    repeatedly drops the oldest event of the largest category. `now` is in epoch milliseconds.
    """
    if len(events) <= room and (not events or now - events[0].at <= RETENTION_MS):
        return events
    kept = [event for event in events if now - event.at <= RETENTION_MS]
    sizes = Counter(map(_share_of, kept))
    while len(kept) > room:
        most = max(sizes, key=lambda share: (sizes[share], share))
        del kept[next(place for place, event in enumerate(kept) if _share_of(event) == most)]
        sizes[most] -= 1
    return tuple(kept)


def _share_of(event: HistoryEvent) -> tuple[bool, bool]:
    return bool(event.slots), not event.who


def prune_histories(txn: Txn, limit: int = MAX_HISTORIES) -> None:
    """Delete the histories of removed objects beyond their limits, then further histories until `limit` remain.

    Histories of removed objects go first, then those whose last event is oldest. That of a removed host has the host's
    name, so it does not expire while other histories mention the host.
    """
    rows = sorted(txn.table(History).values(), key=_last)
    removed = [row for row in rows if row.removed is not None]
    old = {row.id for row in removed if txn.at - (row.removed or 0) > REMOVED_RETENTION_MS}
    old |= {row.id for row in removed[:-MAX_REMOVED]}
    if any(row.kind == "host" and row.id in old for row in removed):
        old -= _mentioned_hosts(row for row in rows if row.id not in old)
    left = [row.id for row in (*removed, *(row for row in rows if row.removed is None)) if row.id not in old]
    for row_id in (*sorted(old), *left[: max(0, len(left) - limit)]):
        txn.drop_uncounted(History, row_id)


def _mentioned_hosts(rows: Iterable[History]) -> set[int]:
    """Return the ids of the histories of the hosts on which the events of `rows` happened."""
    hosts = {host_id for row in rows for event in row.events for host_id in event.hosts}
    return {history_id("host", host_id) for host_id in hosts}


def _last(row: History) -> int:
    return row.events[-1].id
