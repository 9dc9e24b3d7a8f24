"""Alert planner: notifies each receiver once when a problem has lasted, and once more when it is resolved. Pure.

Reported problems are stored in the receiver's row (`told`), so a new leader repeats nothing. Their durations are only
in the leader's `ProblemTracker`, so a new leader waits for the whole delay again. See docs/guides/monitoring.md.

A *receiver* (`row`) is a webhook or mailbox. The *delay* is how long a problem must last, or be gone, before that is
reported. A *group* is a problem followed by those that it causes. `delay` is in ms, and times are in ms since the
epoch.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Literal

from msgspec.structs import replace

from node.capabilities.monitoring.plan.problems.hosts import is_hidden, is_in_maintenance
from node.capabilities.monitoring.plan.problems.problem import Problem
from node.commands import QueueAlerts
from node.model import CLUSTER_WIDE, AlertItem, AlertMessage, AlertReceiver, State, ToldProblem
from node.model.fairness import round_robin
from node.model.timing import backoff
from node.state.tables.alerts import MAX_NOTIFIED, MAX_OUTBOX, MAX_TEXT

SETTING = "alert.delay.seconds"
"""The name of the cluster setting for the delay."""
DEFAULT_DELAY, MAX_DELAY = 60, 3600
"""The default and the highest allowed value of the alert delay, in seconds."""
FLAP_WINDOW, FLAP_COOLDOWN = 60, 15
"""Two periods for detecting flapping problems, both in multiples of the alert delay.

A problem is flapping if it recurs within FLAP_WINDOW after it was resolved. A flapping problem counts as resolved only
after it has been absent for FLAP_COOLDOWN.
"""
MAX_LISTED = 10
"""Maximum number of problems listed in one message; the rest are only counted."""
FIRST_RETRY_MS, LAST_RETRY_MS, GIVE_UP_MS = 5_000, 300_000, 24 * 3600 * 1000
"""The shortest and longest wait after a failed delivery, and the age at which a failing message may be dropped."""


def read_delay(value: str) -> int | None:
    """Return the seconds in a value of SETTING, or None if it is not valid."""
    is_number = value.isascii() and value.isdecimal() and len(value) <= 4
    return int(value) if is_number and 1 <= int(value) <= MAX_DELAY else None


def delay_ms(state: State) -> int:
    """Return the configured alert delay, in milliseconds."""
    return 1000 * (read_delay(state.settings.get(SETTING, "")) or DEFAULT_DELAY)


def receivers_of(state: State) -> list[AlertReceiver]:
    """Return all alert receivers that are not removed."""
    return [row for row in state.alert_receivers.values() if row.removed is None]


@dataclass(slots=True)
class ProblemTracker:
    """Tracks how long the leader has seen each problem. Gaps shorter than the delay are ignored, to catch flapping."""

    began: int
    """The time since which problems have been observed without a gap."""
    spans: dict[str, tuple[int, int, str | None]] = field(default_factory=dict)
    """By problem key: when it was first seen with its current cause, when it was last seen, and the cause's key.

    A critical problem has a second entry, under its key plus `!`, for the time during which it was critical.
    """
    hidden: dict[str, int] = field(default_factory=dict)
    """By problem key: the last time at which the problem could not be observed."""
    looked: int = 0
    """The time of the last call to `note`."""

    def note(self, problems: Sequence[Problem], now: int, delay: int) -> None:
        """Record the problems observed at `now`; times are in milliseconds."""
        if now - self.looked > delay or any(each.kind == "no-leader" for each in problems):
            self.began = now  # Nothing is known of the time before.
        self.looked = now
        self.hidden = {key: at for key, at in self.hidden.items() if now - at < FLAP_COOLDOWN * delay}
        self.spans = {key: span for key, span in self.spans.items() if now - span[1] < FLAP_COOLDOWN * delay}
        for each in problems:
            for key in (each.key, f"{each.key}!") if each.severity == "critical" else (each.key,):
                first, last, cause = self.spans.get(key, (now, now, each.cause))
                self.spans[key] = (first if cause == each.cause and now - last < delay else now), now, each.cause

    def should_fire(self, group: Sequence[Problem], reported: ToldProblem | None, delay: int) -> bool:
        """Whether an alert is due for a group; `reported` is the earlier alert for it, if any.

        A new group is due once it has lasted for `delay`. A group that was reported as a warning is due again once it
        has been critical for `delay`.
        """
        if reported is not None and reported.item.severity == "critical":
            return False
        keys = [group[0].key] if reported is None else [f"{each.key}!" for each in group if each.severity == "critical"]
        return any(self.spans[key][1] - self.spans[key][0] >= delay for key in keys)

    def has_ended(self, state: State, reported: ToldProblem, now: int, delay: int) -> bool:
        """Whether a reported problem is known to have been absent long enough to count as resolved.

        If the problem cannot be observed now, this records `now` in `hidden`, which restarts the wait.
        """
        if is_hidden(state, key := reported.item.key):
            self.hidden[key] = now
        seen = max(self.began, self.hidden.get(key, 0), self.spans[key][1] if key in self.spans else 0)
        return now - seen >= delay * (FLAP_COOLDOWN if reported.is_flapping else 1)


def _line(text: str, most: int = MAX_TEXT) -> str:
    """Reduce text to one printable line of limited length; it may come from containers and registries."""
    line = "".join(each if each.isprintable() else " " for each in text[:most])
    return line if len(text) <= most else f"{line[:-1]}…"


def item_of(state: State, problem: Problem) -> AlertItem:
    """Convert a problem to an item of an alert message."""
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
    """Return the problems that the receiver `row` should hear of, as groups: a problem, then those that it causes.

    Left out are problems that are silenced, are due to maintenance, or do not concern the receiver's environment. A
    receiver for critical alerts only gets the groups that contain a critical problem.
    """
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


def _rank_fairly(state: State, problems: Sequence[Problem], items: Iterable[Problem | AlertItem]) -> list[str]:
    """Return the keys of `items`, taking turns among environments and, within each, among kinds of problems.

    Dead hosts come first in each turn. Other ties keep their order. `problems` are the current problems.
    """
    current = {each.key: each.environment_id for each in problems}
    ids = {_line(each.name, 64): each.id for each in state.environments.values() if each.name}

    def environment_of(item: Problem | AlertItem) -> int | None:
        return item.environment_id if isinstance(item, Problem) else current.get(item.key, ids.get(item.environment))

    hosts_first = sorted(items, key=lambda each: each.kind != "host-down")
    by_kind = round_robin(hosts_first, lambda each: (environment_of(each), each.kind))
    return [each.key for each in round_robin(by_kind, environment_of)]


def plan_alerts(
    state: State, row: AlertReceiver, problems: Sequence[Problem], watch: ProblemTracker, now: int
) -> QueueAlerts | None:
    """Return the command that queues a receiver's due messages: at most one "resolved" and one "firing".

    Return None if nothing is due, or if the outbox lacks room for two messages. Call `watch.note` with the same
    `problems` and `now` first.
    """
    if len(row.outbox) + 2 > MAX_OUTBOX:
        return None  # Once the outbox has room, the receiver gets the problems that exist then.
    delay = delay_ms(state)
    known = {each.item.key: each for each in row.told if each.ended is None or now - each.ended < FLAP_WINDOW * delay}
    reported = {key: each for key, each in known.items() if each.ended is None}
    ended = {key: each.item for key, each in reported.items() if watch.has_ended(state, each, now, delay)}
    due = {
        group[0].key: [replace(group[0], severity="critical" if _is_critical(group) else "warning"), *group[1:]]
        for group in groups_for(state, row, problems, now)
        if watch.should_fire(group, reported.get(group[0].key), delay)
    }
    lasting = [each.item for key, each in reported.items() if key not in ended]
    new = [group[0] for key, group in due.items() if key not in reported]
    ranked = _rank_fairly(state, problems, [*lasting, *new])
    begun = [due[key] for key in ranked[:MAX_NOTIFIED] if key in due]
    if not ended and not begun:
        return None
    for key in ranked[MAX_NOTIFIED:]:
        known.pop(key, None)  # It is sent again when there is room.
    known |= {key: replace(reported[key], ended=now) for key in ended}
    for first, *_ in begun:
        item = replace(item_of(state, first), advice="", affects=())
        is_flapping = reported[first.key].is_flapping if first.key in reported else first.key in known
        known[first.key] = ToldProblem(item=item, is_flapping=is_flapping)
    kept = sorted(known.values(), key=lambda each: (each.ended is not None, -(each.ended or 0)))[:MAX_NOTIFIED]
    shown = [each for group in begun for each in group[: max(1, MAX_LISTED // len(begun))]][:MAX_LISTED]
    messages = (
        *_message(row, "resolved", now, [ended[key] for key in _rank_fairly(state, (), ended.values())], len(ended)),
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
    """Whether the receiver has a queued message that is newer than its last attempt, or whose backoff has passed."""
    wait = backoff(row.failures, FIRST_RETRY_MS, LAST_RETRY_MS)
    return bool(row.outbox) and (row.outbox[0].at > row.tried or not 0 <= now - row.tried < wait)


def outage_message(state: State, row: AlertReceiver, problem: Problem, now: int) -> AlertMessage | None:
    """Return the alert for the "no leader" `problem`; None if the receiver has it already, or does not want it.

    Any surviving host may send this message, and all give it the same id.
    """
    is_told = any(each.item.key == problem.key and each.ended is None for each in row.told)
    if is_told or not groups_for(state, row, [problem], now):
        return None
    name = f"{row.uuid[:8]}-outage-{row.outages}"
    return AlertMessage(id=name, status="firing", at=now, items=(item_of(state, problem),))
