"""History events for the API: selects those of a host, stack, service or container, and renders them as text.

A history is the stored list of events of one such object.
"""

import re
from collections.abc import Iterable, Iterator, Mapping

import msgspec

from node.api.calls.ids import format_id, parse_id
from node.model import History, HistoryEvent, HistoryKind, State, history_id
from node.plan.engine_health import ENGINE_PROBLEM_TEXTS

HISTORIES_PER_CHECKPOINT = 500
"""Number of histories read before other tasks may run."""
API_TYPES: Mapping[HistoryKind, str] = {
    "host": "host",
    "stack": "environment",
    "service": "service",
    "container": "container",
}
"""The API resource type for each kind of object; Rancher's API calls a stack `environment`."""


class HistoryEventRow(msgspec.Struct, frozen=True, gc=False):
    """An event and the history that it belongs to."""

    history: History
    event: HistoryEvent

    @property
    def id(self) -> int:
        return self.event.id

    @property
    def environment_id(self) -> int:
        return self.history.environment_id


_SENTENCES: Mapping[str, str] = {
    "activate": "started {}",
    "cancelupgrade": "canceled the upgrade of {}",
    "continueupgrade": "continued the upgrade of {}",
    "create": "created {}",
    "deactivate": "stopped {}",
    "error": "{} failed",
    "exit": "{} exited",
    "finishupgrade": "finished the upgrade of {}",
    "oom": "{} ran out of memory",
    "pause": "{} was paused",
    "place": "placed {}",
    "reconcile": "{} was not complete",
    "remove": "removed {}",
    "restart": "restarted {}",
    "rollback": "rolled back {}",
    "start": "started {}",
    "stop": "stopped {}",
    "unhealthy": "{} was unhealthy",
    "update": "changed {}",
    "upgrade": "upgraded {}",
    "vanish": "{} was gone from Docker",
}
_HOST_SENTENCES: Mapping[str, str] = {
    "activate": "activated {}",
    "create": "{} joined",
    "deactivate": "deactivated {}",
    "disconnect": "{} was down",
    "drain": "drained {}",
    "engine": "{} had trouble with Docker",
    "stop": "{} stopped its containers",
    "upgrade": "{} runs other software",
}


def containers_of(row: HistoryEventRow) -> list[str]:
    """Return the names of the containers that a service's event lists, such as `web_nginx_2`; may be empty."""
    history, event = row.history, row.event
    stack, _, service = history.name.partition("/")
    return ["_".join(filter(None, (stack, service, event.part, str(slot)))) for slot in event.slots]


def describe(row: HistoryEventRow, state: State) -> str:
    """Describe an event in one line, leaving out its timestamps, repeat count and outcome."""
    history, event = row.history, row.event
    of = ", ".join(containers_of(row)) or history.name
    sentences = _HOST_SENTENCES if history.kind == "host" else {}
    text = sentences.get(event.what, _SENTENCES.get(event.what, f"{event.what} of {{}}")).replace("{}", of)
    if event.hosts:
        text += f" on {', '.join(_host_name(state, each) for each in event.hosts)}"
    detail = next(
        (wording for problem, (wording, _) in ENGINE_PROBLEM_TEXTS.items() if problem == event.detail), event.detail
    )
    why = event.why
    if event.what == "exit" and detail == "code None":  # As the state stores an exit without a code.
        text, detail = f"{text} without a result", ""
    elif event.what == "exit":
        # In migrated events, the reason may begin with the same words.
        text, detail, why = f"{text} with {detail}", "", why.removeprefix(f"exited with {detail}").removeprefix(": ")
    return ": ".join(filter(None, (text, detail, why)))


def _host_name(state: State, host_id: int) -> str:
    known = state.hosts.get(host_id) or state.histories.get(history_id("host", host_id))
    return f"the removed host {format_id('host', host_id)}" if known is None else known.name


def events_of(state: State, of: str | None) -> Iterator[HistoryEventRow | None]:
    """Yield the events of the object whose API id or name is `of` (None: of all objects), newest first.

    None is also yielded now and then, so that the caller can let other tasks run.  A stack's events include those of
    its services.  A removed object is found by its name as long as its history is kept.
    """
    chosen = None if of is None else _parse_filter(state, of)
    found: list[HistoryEventRow] = []
    for place, history in enumerate(state.histories.values(), 1):
        events = history.events if chosen is None else chosen.events_in(history)
        found += [HistoryEventRow(history, event) for event in events]
        if place % HISTORIES_PER_CHECKPOINT == 0:
            yield None
    found.sort(key=lambda row: -row.id)
    yield from found


class _EventFilter(msgspec.Struct, frozen=True):
    """Selects the events of one object, by id or by name."""

    id: int | None = None
    """The id of the object's history."""
    stack_id: int | None = None
    slot: int | None = None
    """One container of a service, or of its sidekick `part`."""
    part: str = ""
    name: str = ""

    def events_in(self, history: History) -> Iterable[HistoryEvent]:
        slot, part = self.slot, self.part
        if self.name:
            stack, _, service = history.name.partition("/")
            if self.name in (history.name, stack, service, f"{service}.{stack}"):
                return history.events
            found = _CONTAINER_SUFFIX.fullmatch(self.name.removeprefix(f"{stack}_{service}_"))
            if not service or found is None:
                return ()
            slot, part = int(found[2]), found[1] or ""
        elif history.id != self.id and (self.stack_id is None or history.stack_id != self.stack_id):
            return ()
        if slot is None:
            return history.events
        return [event for event in history.events if slot in event.slots and event.part == part]


_CONTAINER_SUFFIX = re.compile(r"(?:(.+)_)?([0-9]{1,6})")
"""What follows the service's name in a container's: its number, after the sidekick if it is one."""


def _parse_filter(state: State, text: str) -> _EventFilter:
    number = parse_id(text)
    kind = next((kind for kind, type_ in API_TYPES.items() if text == format_id(type_, number)), None)
    if number is None or kind is None:
        return _EventFilter(name=text)
    row = state.containers.get(number) if kind == "container" else None
    if row is not None and row.service_id is not None:
        return _EventFilter(history_id("service", row.service_id), slot=row.number, part=row.sidekick)
    return _EventFilter(history_id(kind, number), stack_id=number if kind == "stack" else None)
