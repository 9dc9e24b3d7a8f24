"""When a host checks which containers, and when some answers become a verdict."""

from math import inf

import msgspec
import pytest

from node.commands import ReportHealth, SetContainerDesired
from node.model import HealthCheck, State
from node.plan.host.health_checks import INITIAL_INTERVAL, CheckSchedule, CheckState, initial_check_state
from node.state.rules.health_checks import read_request_line, status_line_error
from node.state.tables.health import container_health, health_now
from tests.fakes.states import done, node_id
from tests.node.state.tables.test_health import checked, judged, observers

CHECK = HealthCheck(port=80, healthy_threshold=2, unhealthy_threshold=3)


def after(answers: str, run: CheckState, check: HealthCheck = CHECK) -> list[bool | None]:
    """The verdicts after each answer, one a second: `+` is a good one."""
    found = []
    for second, answer in enumerate(answers):
        run = run.note(check, None if answer == "+" else "refused", float(second))
        found.append(run.verdict)
    return found


def test_verdict_changes_after_as_many_equal_answers_as_the_thresholds_say() -> None:
    assert after("+-++--+---+", CheckState()) == [None, None, None, True, True, True, True, True, True, False, False]
    assert after("-+--+", CheckState()) == [None] * 5
    assert after("---++", CheckState()) == [None, None, False, False, True]


def test_starting_container_has_its_time() -> None:
    assert after("-----++", CheckState(grace_until=inf)) == [None, None, None, None, None, None, True]
    assert after("------", CheckState(grace_until=4)) == [None, None, None, None, False, False]


def test_patience_is_for_containers_of_which_the_cluster_knows_nothing_yet() -> None:
    new = checked(initializing_timeout=5000).containers[1]
    assert initial_check_state(new, 10).grace_until == 15
    assert initial_check_state(checked().containers[1], 10).grace_until == inf
    known = judged(checked(), healthy=True).containers[1]
    assert initial_check_state(known, 10).grace_until == -inf
    restarted = msgspec.structs.replace(known, seen=msgspec.structs.replace(known.seen, starts=2))
    assert initial_check_state(restarted, 10).grace_until == 70


def test_starting_container_is_asked_soon_again_and_then_less_often() -> None:
    run, waits = CheckState(grace_until=inf), []
    for _ in range(6):
        waits.append(run.wait(CHECK))
        run = run.note(CHECK, "refused", 0)
    assert waits == [INITIAL_INTERVAL, 0.5, 1, 2, 2, 2]


def follow(schedule: CheckSchedule, state: State, now: float = 0) -> None:
    for _ in schedule.follow(state, now):
        pass


def test_hosts_check_only_what_they_observe_and_report_until_the_state_knows() -> None:
    state = checked(hosts=5, scale=6)
    schedules = {number: CheckSchedule(node_id(number), lambda: 0) for number in state.hosts}
    for number, schedule in schedules.items():
        follow(schedule, state)
        assert schedule.targets.keys() == {row for row in state.containers if number in observers(state, row)}
        assert not schedule.news(state, 99)
        for now in (0.0, 1.0):
            due = schedule.take_due(now, 99)
            assert len(due) == len(schedule.targets)
            assert not schedule.take_due(now, 99)
            for target in due:
                assert schedule.note(target, None, now) == (now == 1)
    for number, schedule in schedules.items():
        news = schedule.news(state, 99)
        assert len(news) == len(schedule.targets)
        state = done(state, ReportHealth(node=node_id(number), verdicts=news))
        assert not schedule.news(state, 99)
    assert {container_health(row) for row in state.containers.values()} == {"healthy"}


def test_container_that_stops_or_starts_again_is_another_target() -> None:
    state = checked()
    schedule = CheckSchedule(node_id(observers(state)[0]), lambda: 0)
    follow(schedule, state)
    (target,) = schedule.take_due(0, 9)
    row = state.containers[1]
    again = msgspec.structs.replace(row, seen=msgspec.structs.replace(row.seen, starts=2))
    follow(schedule, msgspec.structs.replace(state, containers={1: again}))
    assert not schedule.note(target, None, 1)
    assert [each.starts for each in schedule.take_due(1, 9)] == [2]
    follow(schedule, done(state, SetContainerDesired(id=1, desired="stopped", why="test")))
    assert (schedule.targets, schedule.next_due) == ({}, inf)


def test_health_that_no_longer_follows_from_the_verdicts_is_reported_again() -> None:
    """A host that spoke against the others is gone: nobody's verdict changes, and the health must."""
    state = checked(hosts=2)
    me = next(each for each in observers(state) if each != state.containers[1].host_id)
    state = judged(state, healthy=True)
    wrong = msgspec.structs.replace(health_now(state.containers[1]), state="unhealthy")
    state = msgspec.structs.replace(state, containers={1: msgspec.structs.replace(state.containers[1], health=wrong)})
    schedule = CheckSchedule(node_id(me), lambda: 0)
    follow(schedule, state)
    for now in (0.0, 1.0):
        (target,) = schedule.take_due(now, 9)
        schedule.note(target, None, now)
    repaired = done(state, ReportHealth(node=node_id(me), verdicts=schedule.news(state, 9)))
    assert container_health(repaired.containers[1]) == "healthy"


@pytest.mark.parametrize(
    ("line", "sent"),
    [
        ("GET /ping", "GET /ping HTTP/1.0\r\nHost: web\r\nConnection: close\r\n\r\n"),
        ('GET "/ping" "HTTP/1.0"', "GET /ping HTTP/1.0\r\nHost: web\r\nConnection: close\r\n\r\n"),
        ("/ping", "GET /ping HTTP/1.0\r\nHost: web\r\nConnection: close\r\n\r\n"),
        ("GET / HTTP/1.1\r\nHost: shop", "GET / HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n\r\n"),
        ("GET /\nHost: shop\n", "GET / HTTP/1.0\r\nHost: shop\r\nConnection: close\r\n\r\n"),
        (r"HEAD / HTTP/1.1\r\nHost:\ shop", "HEAD / HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n\r\n"),
    ],
)
def test_request_lines_are_read_as_haproxy_read_them(line: str, sent: str) -> None:
    question = read_request_line(line)
    assert question is not None
    assert question.encode("web") == sent.encode()


@pytest.mark.parametrize(
    "line",
    ["GET", "ping", "GET ping", "GET / HTTP/2", "GET /\rX: y", "GET /\r\n\r\nPUT /", "GET /ä", r"GET / HTTP/1.1\r\nx"],
)
def test_other_texts_are_no_request_lines(line: str) -> None:
    assert read_request_line(line) is None


def test_answers_of_2xx_and_3xx_are_good() -> None:
    assert [status_line_error(f"HTTP/1.1 {status} x\r".encode()) for status in (200, 204, 302, 404, 500)] == [
        *[None] * 3,
        "answers 404",
        "answers 500",
    ]
    assert status_line_error(b"SSH-2.0") == status_line_error(b"") == "no HTTP answer"
