"""What is sent when, with the real handlers."""

from collections.abc import Sequence
from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.alerts.plan import (
    FLAP_COOLDOWN,
    LAST_RETRY_MS,
    MAX_LISTED,
    ProblemTracker,
    delay_ms,
    is_due,
    plan_alerts,
)
from node.capabilities.monitoring.plan.problems.problem import Problem, abbreviate_names
from node.model import AlertMessage, AlertReceiver, RefusedError
from node.model.hosts import HostAlarm
from node.state.tables.alerts import MAX_NOTIFIED, MAX_OUTBOX, MAX_RECEIVERS, MAX_SCOPES, MAX_SILENCES
from tests.fakes.problems import problems_in
from tests.fakes.replica import START, FakeReplica
from tests.fakes.states import grown, node_id
from tests.node.capabilities.alerts.alert_site import add_receiver, problem

DISK = problem("disk")


class AlertDesk:
    """A leader with one receiver."""

    def __init__(self, scope: int = 0, **more: Any) -> None:
        self.replica, self.watch = FakeReplica(grown(3)), ProblemTracker(START)
        add_receiver(self.replica, "chat", scope, **more)

    @property
    def row(self) -> AlertReceiver:
        return self.replica.state.alert_receivers[1]

    def live(self, seconds: int, problems: Sequence[Problem] = (), *, delivers: bool = True) -> list[AlertMessage]:
        sent, replica = list[AlertMessage](), self.replica
        for _ in range(seconds // 15):
            self.watch.note(problems, replica.now, delay_ms(replica.state))
            if command := plan_alerts(replica.state, self.row, problems, self.watch, replica.now):
                replica.apply(command)
                sent += command.messages
            for each in self.row.outbox if delivers else ():
                replica.apply(c.RecordAlertDelivery(id=1, message=each.id))
            replica.now += 15_000
        return sent

    def hear(self, seconds: int, *problems: Problem) -> list[str]:
        sent = self.live(seconds, problems)
        return [" ".join((each.status, *(item.key for item in each.items))) for each in sent]

    def silence(self, seconds: int, scope: int = 0, key: str = "", *, is_by_admin: bool = True) -> None:
        self.replica.apply(
            c.AddAlertSilence(uuid="s", scope=scope, problem=key, seconds=seconds, is_by_admin=is_by_admin)
        )


def test_problem_is_sent_when_it_has_lasted_and_when_it_is_gone_as_long() -> None:
    desk = AlertDesk()
    assert desk.hear(45, DISK) + desk.hear(600) + desk.hear(60, DISK) == []
    assert desk.hear(9000, DISK) == ["firing disk"]
    assert desk.hear(45) == []
    assert desk.hear(9000) == ["resolved disk"]


def test_dead_host_is_one_message_and_what_outlasts_it_another() -> None:
    desk, host, web, late = AlertDesk(), problem("host"), problem("web", cause="host"), problem("db", cause="host")
    assert desk.hear(15, problem("web")) + desk.hear(300, host, web) == ["firing host web"]
    assert desk.hear(300, host, web, late) + desk.hear(30, problem("db"), problem("web")) == []
    assert desk.hear(300, problem("web")) == ["resolved host", "firing web"]


@pytest.mark.parametrize(("seconds", "heard"), [(15, 1), (120, 3), (600, 3)])
def test_flapping_is_told_and_does_not_flood(seconds: int, heard: int) -> None:
    desk = AlertDesk()
    assert sum(len(desk.hear(seconds, DISK) + desk.hear(seconds)) for _ in range(50)) == heard
    assert desk.hear(FLAP_COOLDOWN * 60) == ["resolved disk"]


def test_environment_gets_only_what_it_may_see() -> None:
    others = problem("foreign", environment_id=7), problem("secret", environment_id=None)
    (message,) = AlertDesk(5).live(300, (*others, problem("web", cause="secret")))
    assert [(each.key, each.cause, each.environment) for each in message.items] == [("web", "", "Default")]
    assert AlertDesk().hear(300, *others) == ["firing foreign secret"]


def test_critical_only_counts_the_worst_of_a_group() -> None:
    problems = problem("a", severity="warning"), problem("b", severity="warning"), problem("c", cause="b")
    assert AlertDesk(is_critical_only=True).hear(300, *problems) == ["firing b c"]


@pytest.mark.parametrize(("scope", "key"), [(0, ""), (5, ""), (0, "disk"), (5, "disk")])
def test_silence_ends_by_itself(scope: int, key: str) -> None:
    desk = AlertDesk()
    desk.silence(600, scope, key)
    assert desk.hear(600, DISK, problem("web", cause="disk")) == []
    assert desk.hear(15, DISK) == ["firing disk"]


def test_silence_hides_neither_other_problems_nor_from_administrators_what_an_owner_has_silenced() -> None:
    for scope, heard in ((0, ["firing disk"]), (5, [])):
        desk = AlertDesk(scope)
        desk.silence(600, 5, is_by_admin=False)
        desk.silence(600, 0, "other")
        assert desk.hear(300, DISK) == heard


def test_many_problems_are_one_bounded_message() -> None:
    desk = AlertDesk()
    (message,) = desk.live(300, [problem(f"p{number}", what="x\n" * 9000) for number in range(3 * MAX_NOTIFIED)])
    assert (len(message.items), message.more, len(desk.row.told)) == (
        MAX_LISTED,
        MAX_NOTIFIED - MAX_LISTED,
        MAX_NOTIFIED,
    )
    assert len(message.items[0].what) == 300
    assert "\n" not in message.items[0].what


def test_outbox_is_bounded_and_catches_up() -> None:
    desk = AlertDesk()
    for number in range(30):
        desk.live(90, [problem(f"p{number}")], delivers=False)
    assert MAX_OUTBOX - 2 < len(desk.row.outbox) <= MAX_OUTBOX
    assert desk.hear(90, problem("p29"))[-1] == "firing p29"


def test_pauses_between_attempts_grow_up_to_a_limit() -> None:
    desk, pauses = AlertDesk(), []
    (message,) = desk.live(90, [DISK], delivers=False)
    for _ in range(9):
        desk.replica.apply(c.RecordAlertDelivery(id=1, message=message.id, error="down"))
        pauses.append(next(each for each in range(999) if is_due(desk.row, desk.replica.now + 1000 * each)))
    assert pauses == [5, 10, 20, 40, 80, 160, *[LAST_RETRY_MS // 1000] * 3]


def test_receivers_and_silences_are_bounded_and_go_with_their_environment() -> None:
    desk = AlertDesk(5)
    for number in range(1, MAX_RECEIVERS):
        add_receiver(desk.replica, f"r{number}", 5)
    with pytest.raises(RefusedError, match="remove one first"):
        add_receiver(desk.replica, "more", 5)
    for number in range(MAX_SILENCES):
        desk.silence(60, 5, f"p{number}")
    with pytest.raises(RefusedError, match="remove one first"):
        desk.silence(60, 5)
    desk.replica.now += 60_000
    desk.silence(60, 5)
    assert len(desk.replica.state.alert_silences) == 1

    *most, last = (desk.replica.apply(c.CreateEnvironment(uuid=f"e{n}", name=f"e{n}")).id for n in range(MAX_SCOPES))
    for scope in most:
        add_receiver(desk.replica, "chat", scope)
    with pytest.raises(RefusedError, match="ask an administrator"):
        add_receiver(desk.replica, "chat", last)
    add_receiver(desk.replica, "chat")
    desk.replica.apply(c.RemoveEnvironment(id=most[0]))
    add_receiver(desk.replica, "chat", last)


@pytest.mark.parametrize("worse", [[DISK], [replace(DISK, severity="warning"), problem("web", cause="disk")]])
def test_warning_that_turns_critical_for_as_long_is_sent_once_more(worse: list[Problem]) -> None:
    desk, mild = AlertDesk(), replace(DISK, severity="warning")
    assert desk.hear(300, mild) + desk.hear(30, *worse) + desk.hear(300, mild) == ["firing disk"]
    assert [each.items[0].severity for each in desk.live(300, worse)] == ["critical"]
    assert desk.hear(300, mild) + desk.hear(300, *worse) == []
    assert desk.hear(90) == ["resolved disk"]


def test_message_says_how_many_more_are_affected() -> None:
    (message,) = AlertDesk().live(300, [problem("host", affects=abbreviate_names([f"s{n}" for n in range(13)]))])
    assert message.items[0].affects[-1] == "and 3 more"


@pytest.mark.parametrize("key", ["host-2-disk-full", "host-2-fault", "host-1-unreachable-2", "service-7"])
def test_what_a_dead_host_hides_is_not_resolved(key: str) -> None:
    desk = AlertDesk()
    desk.replica.apply(c.ReportAlarms(node=node_id(2), alarms=(HostAlarm(kind="targets-refuse", about=7),)))
    desk.hear(300, problem(key), problem("host-3-disk-full"))
    desk.replica.apply(c.MarkHostDown(id=2, why=""))
    assert desk.hear(300) == ["resolved host-3-disk-full"]
    desk.watch = ProblemTracker(desk.replica.now)
    assert desk.hear(3000) == []
    desk.replica.apply(c.MarkHostUp(id=2, why=""))
    assert desk.hear(30) == []
    assert desk.hear(60) == [f"resolved {key}"]


def test_time_without_a_leader_resolves_nothing() -> None:
    desk = AlertDesk()
    desk.hear(300, DISK)
    assert desk.hear(300, problem("no-leader", kind="no-leader")) == ["firing no-leader"]
    desk.replica.now += 600_000
    assert desk.hear(45) == []
    assert desk.hear(60) == ["resolved disk no-leader"]


def test_drained_host_may_be_switched_off_but_its_vote_is_missed() -> None:
    desk = AlertDesk()
    desk.replica.apply(c.DrainHost(id=2))
    desk.replica.apply(c.MarkHostDown(id=2, why=""))
    problems = problems_in(desk.replica.state, voters=tuple(map(node_id, (1, 2, 3))))
    assert [each.key for each in problems] == ["host-2-down", "no-spare-voter"]
    assert desk.hear(300, *problems) == ["firing no-spare-voter"]


@pytest.mark.parametrize("environments", [1, 3, 2 * MAX_NOTIFIED])
@pytest.mark.parametrize("head_start", [0, 300])
def test_flood_never_hides_a_dead_host(environments: int, head_start: int) -> None:
    desk, host = AlertDesk(), problem("dead", kind="host-down")
    flood = [problem(f"p{number}", environment_id=5 + number % environments) for number in range(2 * MAX_NOTIFIED)]
    desk.hear(head_start, *flood)
    (message,) = desk.hear(900, *flood, host)
    assert message.startswith("firing dead")
    assert desk.hear(300, *flood)[0] == "resolved dead"


@pytest.mark.parametrize("head_start", [0, 300])
def test_flood_never_hides_the_problems_of_others(head_start: int) -> None:
    desk, others = AlertDesk(), (problem("foreign", environment_id=7), problem("cluster", environment_id=None))
    flood = [problem(f"p{number}") for number in range(2 * MAX_NOTIFIED)]
    desk.hear(head_start, *flood)
    firing, resolved = desk.hear(900, *flood, *others) + desk.hear(900)
    assert {"foreign", "cluster"} <= set(firing.split()) & set(resolved.split())
