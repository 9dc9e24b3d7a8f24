"""Who observes a container, what their verdicts mean together, and what is kept of them."""

from typing import Any, get_args

import msgspec
import pytest
from hypothesis import given, settings, strategies as st

from node.commands import HealthVerdict, MarkHostDown, ReportHealth
from node.model import Container, ContainerStatus, EngineHealth, HealthCheck, Refused, State
from node.state.apply import apply
from node.state.tables.health import (
    MAX_REASON_CHARS,
    MAX_VERDICTS,
    ObserverRing,
    combine_verdicts,
    container_health,
    health_now,
    service_health,
)
from tests.fakes.states import done, grown, launch, node_id, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import planned, report, settled

HOSTS = st.frozensets(st.integers(1, 40), min_size=1)
CHECK = HealthCheck(port=80)


def checked(hosts: int = 4, scale: int = 1, **check: Any) -> State:
    """A service whose containers run and are not healthy yet."""
    config = launch(health_check=msgspec.structs.replace(CHECK, **check))
    return settled(with_service(with_stack(grown(hosts)), scale=scale, launch=config))


def say(state: State, host: int, *, healthy: bool, row: int = 1, starts: int = 1, why: str = "") -> State:
    verdict = HealthVerdict(container_id=row, starts=starts, is_healthy=healthy, why=why)
    return done(state, ReportHealth(node=node_id(host), verdicts=(verdict,)))


def judged(state: State, *, healthy: bool, row: int = 1, why: str = "") -> State:
    """All observers of a container agree."""
    for host in observers(state, row):
        state = say(state, host, healthy=healthy, row=row, starts=state.containers[row].seen.starts, why=why)
    return state


@pytest.mark.parametrize("line", ["/ping", "GET / HTTP/1.1\r\nAuthorization: hush"])
def test_short_request_lines_and_line_breaks_are_accepted_and_messages_show_no_headers(line: str) -> None:
    service = checked(request_line=line).services[1]
    assert str(service.message).endswith(f"from {line.splitlines()[0]} on port 80")


def observers(state: State, row: int = 1) -> tuple[int, ...]:
    up = [host.id for host in state.hosts.values() if host.up and host.removed is None]
    return ObserverRing(up).observers_of(state.containers[row])


def row_on(host: int, uuid: str) -> Container:
    return Container(id=1, uuid=uuid, created=0, environment_id=5, name="a", launch=launch(), host_id=host)


@given(HOSTS, st.integers(1, 40), st.uuids().map(str))
def test_three_other_hosts_observe_and_its_own_only_if_there_are_fewer_than_two(
    hosts: frozenset[int], own: int, uuid: str
) -> None:
    found = ObserverRing(hosts).observers_of(row_on(own, uuid))
    others = hosts - {own}
    assert len(set(found)) == len(found)
    assert set(found) <= hosts
    assert len(set(found) & others) == min(3, len(others))
    assert (own in found) == (own in hosts and len(others) < 2)


@given(HOSTS, st.integers(1, 40), st.integers(1, 40), st.uuids().map(str))
def test_observers_stay_when_another_host_goes_or_comes(hosts: frozenset[int], own: int, other: int, uuid: str) -> None:
    row = row_on(own, uuid)
    without, with_it = (set(ObserverRing(each).observers_of(row)) for each in (hosts - {other}, hosts | {other}))
    assert len(with_it - without) <= 1
    assert with_it - without <= {other, own}


def test_hosts_have_a_similar_number_of_containers_to_observe() -> None:
    ring, counts = ObserverRing(range(1, 11)), dict.fromkeys(range(1, 11), 0)
    for number in range(2000):
        for host in ring.observers_of(row_on(number % 10 + 1, f"container {number}")):
            counts[host] += 1
    assert max(counts.values()) < 2 * 600
    assert min(counts.values()) > 600 / 2


@pytest.mark.parametrize(
    ("said", "expected"),
    [
        ("up", "healthy"),
        ("down", "unhealthy"),
        ("up up ?", "healthy"),
        ("up ? ?", "before"),
        ("down down up", "unhealthy"),
        ("down ? ?", "before"),
        ("down up up", "healthy"),
        ("down up", "healthy"),
        ("down ?", "before"),
        ("? ? ?", "before"),
    ],
)
def test_majority_of_those_who_observe_decides(said: str, expected: str) -> None:
    words = dict(enumerate(said.split()))
    verdicts = {str(host): word == "up" for host, word in words.items() if word != "?"}
    for before in ("initializing", "healthy", "unhealthy"):
        assert combine_verdicts(before, verdicts, words) == (before if expected == "before" else expected)


def test_container_is_healthy_once_most_observers_say_so_and_unhealthy_likewise() -> None:
    state = checked()
    assert container_health(state.containers[1]) == "initializing"
    first, second, third = observers(state)
    state = say(state, first, healthy=True)
    assert container_health(state.containers[1]) == "initializing"
    state = say(state, second, healthy=True)
    assert container_health(state.containers[1]) == "healthy"
    state = say(say(state, third, healthy=False), first, healthy=False, why="x" * 500)
    assert container_health(state.containers[1]) == "unhealthy"
    assert len(health_now(state.containers[1]).why) == MAX_REASON_CHARS


def test_verdict_of_a_dead_observer_counts_no_more() -> None:
    state = checked(hosts=5)
    first, second, third = observers(state)
    state = say(say(state, first, healthy=False), second, healthy=True)
    state = done(state, MarkHostDown(id=first, why="silent"))
    assert first not in observers(state)
    state = say(state, third, healthy=False)
    assert health_now(state.containers[1]).verdicts == {str(second): True, str(third): False}
    assert container_health(state.containers[1]) == "initializing"


def test_others_have_no_say_and_neither_have_verdicts_on_an_earlier_start() -> None:
    state = checked()
    stranger = state.containers[1].host_id or 0
    assert say(state, stranger, healthy=True).containers == state.containers
    assert say(state, observers(state)[0], healthy=True, starts=0).containers == state.containers
    assert say(state, observers(state)[0], healthy=True, row=99).containers == state.containers


def test_restart_begins_anew_without_the_old_verdicts() -> None:
    state = judged(checked(), healthy=True)
    row = state.containers[1]
    state = report(state, row, msgspec.structs.replace(row.seen, starts=2))
    assert container_health(state.containers[1]) == "reinitializing"
    assert not health_now(state.containers[1]).verdicts
    assert container_health(judged(state, healthy=True).containers[1]) == "healthy"


def test_paused_container_is_not_healthy() -> None:
    state = judged(checked(), healthy=True)
    row = state.containers[1]
    paused = report(state, row, msgspec.structs.replace(row.seen, paused=True))
    assert container_health(paused.containers[1]) == "unhealthy"
    assert container_health(report(paused, row, row.seen).containers[1]) == "healthy"


@pytest.mark.parametrize("others", [None, "initializing", "healthy", "unhealthy"])
def test_container_is_healthy_if_the_healthcheck_of_its_image_agrees(others: str | None) -> None:
    state = checked() if others else settled(with_service(with_stack(grown(4)), scale=1))
    if others in ("healthy", "unhealthy"):
        state = judged(state, healthy=others == "healthy")
    told = {}
    for inside in get_args(EngineHealth):
        row = msgspec.structs.replace(
            state.containers[1], seen=ContainerStatus(status="running", starts=1, health=inside)
        )
        told[inside] = container_health(row)
    assert told[""] == others
    assert told["healthy"] == (others or "healthy")
    assert told["starting"] == ("unhealthy" if others == "unhealthy" else "initializing")
    assert told["unhealthy"] == "unhealthy"


def test_paused_container_without_any_check_is_not_healthy_either() -> None:
    row = settled(with_service(with_stack(grown(1)), scale=1)).containers[1]
    told = [
        container_health(msgspec.structs.replace(row, seen=ContainerStatus(status="running", starts=1, paused=paused)))
        for paused in (False, True)
    ]
    assert told == [None, "unhealthy"]


def test_service_is_as_healthy_as_its_containers() -> None:
    state = checked(scale=2)
    told = [service_health(state.containers.values())]
    for row, healthy in ((1, True), (2, True), (1, False), (2, False)):
        state = judged(state, healthy=healthy, row=row)
        told.append(service_health(state.containers.values()))
    assert told == ["initializing", "initializing", "", "degraded", "unhealthy"]


def test_report_has_a_limit() -> None:
    verdict = HealthVerdict(container_id=1, starts=1, is_healthy=True)
    result = apply(checked(), ReportHealth(node=node_id(1), verdicts=(verdict,) * (MAX_VERDICTS + 1)), at=1).result
    assert isinstance(result, Refused)


@settings(max_examples=30)
@given(
    st.sampled_from([{"port": 0}, {"port": 70_000}, {"interval": 1}, {"request_line": "hello"}, {"interval": 10**9}])
)
def test_check_that_no_host_could_make_is_refused(fields: dict[str, Any]) -> None:
    with pytest.raises(AssertionError):
        with_service(with_stack(grown(1)), launch=launch(health_check=msgspec.structs.replace(CHECK, **fields)))


def test_check_needs_a_network_on_which_others_reach_the_container() -> None:
    for mode, is_good in (("managed", True), ("host", True), ("bridge", False), ("none", False)):
        config = launch(health_check=CHECK, network_mode=mode)
        if is_good:
            assert planned(with_service(with_stack(grown(1)), launch=config)).services[1].launch == config
        else:
            with pytest.raises(AssertionError):
                with_service(with_stack(grown(1)), launch=config)
