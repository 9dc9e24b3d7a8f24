"""What a receiver is told, and when: each problem that lasts once, and once more when it has ended.  Pure.

What was told is in the receiver's row, so a new leader repeats nothing.  How long a problem has lasted is only in the
leader's `Watch`: a new one waits for the whole delay again.  See docs/monitoring.md.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Literal

from msgspec.structs import replace

from node.capabilities.monitoring.plan.problems.hosts import is_hidden, is_in_maintenance
from node.capabilities.monitoring.plan.problems.problem import Problem
from node.commands import QueueAlerts
from node.model import CLUSTER_WIDE, AlertItem, AlertMessage, AlertReceiver, State, ToldProblem
from node.model.timing import backoff
from node.state.tables.alerts import MAX_OUTBOX, MAX_TEXT, MAX_TOLD

SETTING = "alert.delay.seconds"
DEFAULT, MOST = 60, 3600
REMEMBERED, CALM = 60, 15
"""In delays: a problem that returns so soon after its end flaps, and then has to be gone so long to have ended."""
MAX_LISTED = 10
FIRST_RETRY_MS, LAST_RETRY_MS, GIVE_UP_MS = 5_000, 300_000, 24 * 3600 * 1000


def read_delay(value: str) -> int | None:
    """Return the seconds in a value of SETTING, or None if it is not valid."""
    is_number = value.isascii() and value.isdecimal() and len(value) <= 4
    return int(value) if is_number and 1 <= int(value) <= MOST else None


def delay_ms(state: State) -> int:
    """Return how long a problem has to last, or to be gone, before that is sent."""
    return 1000 * (read_delay(state.settings.get(SETTING, "")) or DEFAULT)


def receivers_of(state: State) -> list[AlertReceiver]:
    """Return all that are not removed."""
    return [row for row in state.alert_receivers.values() if row.removed is None]


@dataclass(slots=True)
class Watch:
    """Since when a leader sees each problem.  A gap shorter than the delay does not count, or flapping would hide."""

    began: int
    spans: dict[str, tuple[int, int, str | None]] = field(default_factory=dict)
    """By key: first seen with this cause, last seen, and the cause.  `KEY!` is the same while it is critical."""
    hidden: dict[str, int] = field(default_factory=dict)
    """By key: when it was last impossible to know of it."""
    looked: int = 0

    def note(self, problems: Sequence[Problem], now: int, delay: int) -> None:
        if now - self.looked > delay or any(each.kind == "no-leader" for each in problems):
            self.began = now  # Nothing is known of the time before.
        self.looked = now
        self.hidden = {key: at for key, at in self.hidden.items() if now - at < CALM * delay}
        self.spans = {key: span for key, span in self.spans.items() if now - span[1] < CALM * delay}
        for each in problems:
            for key in (each.key, f"{each.key}!") if each.severity == "critical" else (each.key,):
                first, last, cause = self.spans.get(key, (now, now, each.cause))
                self.spans[key] = (first if cause == each.cause and now - last < delay else now), now, each.cause

    def is_news(self, group: Sequence[Problem], told: ToldProblem | None, delay: int) -> bool:
        """Whether a group has lasted, or has been critical for as long after it was told as a warning."""
        if told is not None and told.item.severity == "critical":
            return False
        keys = [group[0].key] if told is None else [f"{each.key}!" for each in group if each.severity == "critical"]
        return any(self.spans[key][1] - self.spans[key][0] >= delay for key in keys)

    def has_ended(self, state: State, told: ToldProblem, now: int, delay: int) -> bool:
        """Whether it is known to have been gone for the delay."""
        if is_hidden(state, key := told.item.key):
            self.hidden[key] = now
        seen = max(self.began, self.hidden.get(key, 0), self.spans[key][1] if key in self.spans else 0)
        return now - seen >= delay * (CALM if told.is_flapping else 1)


def _line(text: str, most: int = MAX_TEXT) -> str:
    """Containers and registries have a say in these texts."""
    line = "".join(each if each.isprintable() else " " for each in text[:most])
    return line if len(text) <= most else f"{line[:-1]}…"


def item_of(state: State, problem: Problem) -> AlertItem:
    """Return a problem as messages have it."""
    environment = state.environments.get(problem.environment_id or CLUSTER_WIDE)
    return AlertItem(
        key=problem.key,
        kind=problem.kind,
        severity=problem.severity,
        what=_line(problem.what),
        since=problem.since,
        environment=_line(environment.name, 64) if environment else "",
        advice=_line(problem.advice),
        affects=tuple(_line(each, 64) for each in problem.affects),
        cause=problem.cause or "",
    )


def _is_critical(group: Iterable[Problem]) -> bool:
    return any(each.severity == "critical" for each in group)


def groups_for(state: State, row: AlertReceiver, problems: Sequence[Problem], now: int) -> list[list[Problem]]:
    """Return what the receiver is to know: each problem with those that it causes."""
    silenced = {
        (each.scope, each.problem)
        for each in state.alert_silences.values()
        if each.removed is None and now < each.until and (each.is_by_admin or each.scope == row.scope)
    }
    groups: dict[str, list[Problem]] = {}
    for each in problems:
        if is_in_maintenance(state, each):
            continue
        if each.concerns(row.scope or None, is_admin=row.scope == CLUSTER_WIDE) and each.key != row.problem_key:
            if each.cause in groups:
                groups[each.cause].append(each)
            else:
                groups[each.key] = [each if each.cause is None else replace(each, cause=None)]

    def is_wanted(group: list[Problem]) -> bool:
        scopes = (CLUSTER_WIDE, row.scope, group[0].environment_id)
        is_silenced = any((scope, key) in silenced for scope in scopes for key in ("", group[0].key))
        return not is_silenced and (not row.is_critical_only or _is_critical(group))

    return list(filter(is_wanted, groups.values()))


def plan_alerts(
    state: State, row: AlertReceiver, problems: Sequence[Problem], watch: Watch, now: int
) -> QueueAlerts | None:
    """Return the messages that are due, at most two; `watch` has noted `problems` at `now`."""
    if len(row.outbox) + 2 > MAX_OUTBOX:
        return None  # It catches up with what is wrong by then.
    delay = delay_ms(state)
    known = {each.item.key: each for each in row.told if each.ended is None or now - each.ended < REMEMBERED * delay}
    told = {key: each for key, each in known.items() if each.ended is None}
    ended = [each for each in told.values() if watch.has_ended(state, each, now, delay)]
    due = [each for each in groups_for(state, row, problems, now) if watch.is_news(each, told.get(each[0].key), delay)]
    new = [each for each in due if each[0].key not in told][: max(0, MAX_TOLD - len(told) + len(ended))]
    begun = [
        [replace(group[0], severity="critical" if _is_critical(group) else "warning"), *group[1:]]
        for group in (*(each for each in due if each[0].key in told), *new)
    ]
    if not ended and not begun:
        return None
    known |= {each.item.key: replace(each, ended=now) for each in ended}
    for first, *_ in begun:
        item = replace(item_of(state, first), advice="", affects=())
        is_flapping = told[first.key].is_flapping if first.key in told else first.key in known
        known[first.key] = ToldProblem(item=item, is_flapping=is_flapping)
    kept = sorted(known.values(), key=lambda each: (each.ended is not None, -(each.ended or 0)))[:MAX_TOLD]
    shown = [each for group in begun for each in group[: max(1, MAX_LISTED // len(begun))]][:MAX_LISTED]
    messages = (
        *_message(row, "resolved", now, [each.item for each in ended], len(ended)),
        *_message(row, "firing", now, [item_of(state, each) for each in shown], sum(map(len, begun))),
    )
    return QueueAlerts(id=row.id, revision=row.revision, told=tuple(kept), messages=messages)


def _message(
    row: AlertReceiver, status: Literal["firing", "resolved"], now: int, items: list[AlertItem], count: int
) -> list[AlertMessage]:
    """The id has the time, since a restored backup counts revisions again."""
    name, listed = f"{row.uuid[:8]}-{now}-{row.revision}{status[0]}", tuple(items[:MAX_LISTED])
    return [AlertMessage(id=name, status=status, at=now, items=listed, more=count - len(listed))] if items else []


def is_due(row: AlertReceiver, now: int) -> bool:
    """Whether the first message of the outbox is to be sent now."""
    wait = backoff(row.failures, FIRST_RETRY_MS, LAST_RETRY_MS)
    return bool(row.outbox) and not 0 <= now - row.tried < wait


def outage_message(state: State, row: AlertReceiver, problem: Problem, now: int) -> AlertMessage | None:
    """Return what a survivor sends for the problem that there is no leader; all survivors give it the same id."""
    is_told = any(each.item.key == problem.key and each.ended is None for each in row.told)
    if is_told or not groups_for(state, row, [problem], now):
        return None
    name = f"{row.uuid[:8]}-outage-{row.outages}"
    return AlertMessage(id=name, status="firing", at=now, items=(item_of(state, problem),))
