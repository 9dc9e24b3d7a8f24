"""Containers of a service are spread over zones, then over hosts."""

from collections import Counter
from random import Random

import msgspec
import pytest
from hypothesis import given, settings, strategies as st

from node.commands import Placement, UpdateHost
from node.model import Container, ContainerStatus, Host, PortBinding, State
from node.plan.leader.placement.scheduler import Scheduler
from node.state.resources.allocations import Allocations
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.leader.placement.test_scheduler import chosen, container

SERVICE = 1
ZONES = st.lists(st.sampled_from(("a", "b", "c", "")), min_size=1, max_size=9)
"""The label of each host; hosts without one are a zone each."""


def zoned(zones: list[str]) -> State:
    state = with_service(with_stack(grown(len(zones))))
    for number, zone in enumerate(zones, 1):
        state = done(state, UpdateHost(id=number, labels={"zone": zone} if zone else {}))
    return state


def place_all(state: State, allocations: Allocations, count: int) -> list[int]:
    """Place containers of the service one after the other; return their hosts."""
    search = Scheduler(state, allocations).search_for(state.services[SERVICE])
    hosts = []
    for number in range(count):
        placement = search.place()
        assert isinstance(placement, Placement), placement
        hosts.append(placement.host_id)
        allocations.add(container(1000 + number, placement.host_id, service_id=SERVICE, address=placement.address))
    return hosts


def zone_of(host: Host) -> str:
    return host.zone or host.name


@settings(max_examples=150, deadline=None)
@given(zones=ZONES, scale=st.integers(1, 40))
def test_zone_that_is_lost_takes_at_most_its_share_and_so_does_each_host_of_it(zones: list[str], scale: int) -> None:
    state = zoned(zones)
    placed = Counter(place_all(state, Allocations(()), scale))
    in_zone: dict[str, list[int]] = {}
    for host in state.hosts.values():
        in_zone.setdefault(zone_of(host), []).append(placed[host.id])
    assert max(map(sum, in_zone.values())) <= -(-scale // len(in_zone))
    assert all(max(counts) - min(counts) <= 1 for counts in in_zone.values())


@pytest.mark.parametrize(("scale", "lost"), [(2, 1), (3, 1), (6, 2), (7, 3), (9, 3)])
def test_zone_with_one_host_has_as_many_as_the_others(scale: int, lost: int) -> None:
    state = zoned(["a", "b", "b", "b", "c", "c", "c"])
    placed = Counter(zone_of(state.hosts[each]) for each in place_all(state, Allocations(()), scale))
    assert max(placed.values()) == lost


def test_one_labelled_host_among_others_gets_no_more_than_they() -> None:
    assert set(Counter(place_all(zoned(["a", "", "", ""]), Allocations(()), 8)).values()) == {2}


@settings(max_examples=150, deadline=None)
@given(zones=ZONES, seed=st.integers(0, 2**32), count=st.integers(1, 12))
def test_each_host_is_the_best_of_those_that_fit_however_full_they_were(
    zones: list[str], seed: int, count: int
) -> None:
    rng, state = Random(seed), zoned(zones)
    port = (PortBinding(public=10086, private=80),)
    rows = [
        container(
            number,
            rng.randint(1, len(zones)),
            service_id=rng.choice((None, SERVICE, 2)),
            ports=port if rng.random() < 0.2 else (),
        )
        for number in range(rng.randrange(15))
    ]
    web = msgspec.structs.replace(state.services[SERVICE], launch=launch(ports=("10086:80",)))
    allocations = Allocations(rows)
    search = Scheduler(state, allocations).search_for(web)
    for number in range(count):
        placement = search.place()
        best = _best(state, rows)
        assert (placement.host_id if isinstance(placement, Placement) else None) == best
        if best is not None:
            rows.append(container(100 + number, best, service_id=SERVICE, ports=port))
            allocations.add(rows[-1])


def _best(state: State, rows: list[Container]) -> int | None:
    """Compare all hosts with a free port, as docs/concepts/services.md says it."""
    of_service = [state.hosts[row.host_id or 0] for row in rows if row.service_id == SERVICE]

    def load(host: Host) -> tuple[int, ...]:
        in_zone = sum(zone_of(each) == zone_of(host) for each in of_service)
        on_host = sum(each.id == host.id for each in of_service)
        return in_zone, on_host, sum(row.host_id == host.id for row in rows), host.id

    taken = {row.host_id for row in rows if row.ports}
    return min((load(host) for host in state.hosts.values() if host.id not in taken), default=(None,))[-1]


def test_of_equal_hosts_the_one_with_a_container_of_the_image_is_taken() -> None:
    made = ContainerStatus(status="exited", external_id="docker")
    rows = [container(each, each, seen=made if each == 2 else ContainerStatus(status="pulling")) for each in (1, 2, 3)]
    assert chosen(grown(3), *rows).host_id == 2
    assert chosen(grown(3), *rows, config=launch(image_uuid="docker:other")).host_id == 1
    assert chosen(grown(3), *rows, container(4, 2)).host_id == 1
