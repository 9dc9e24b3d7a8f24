"""Ports of a host: what a plain list of them would say, whatever was added and taken back, and quickly."""

import time
from random import Random
from typing import Literal

import msgspec
import pytest
from hypothesis import given, strategies as st
from msgspec.structs import replace

from node.commands import (
    Batch,
    Observation,
    Proposal,
    ReportContainers,
    SetContainerDesired,
    encode_command,
)
from node.consensus.output_order import APPLY_BYTES_PER_STEP
from node.model import DEFAULT_ENVIRONMENT_ID, Container, ContainerStatus, LaunchConfig, PortBinding, RefusedError
from node.state.apply import apply_proposals, rehearse
from node.state.indexes import indexes_of
from node.state.resources.ports import (
    FIRST_CHOSEN_PORT,
    LAST_PORT,
    MAX_ENDED,
    HostPorts,
    count_free,
    lowest_port,
    port_bit,
)
from node.state.rules.configs import MAX_PORTS, check_launch
from tests.fakes.crowds import crowd, make_host, make_service, make_slot
from tests.fakes.invariants import check_indexes
from tests.fakes.states import grown, launch, node_id
from tests.fakes.steps import LONGEST, least_of_tries, processor_time

BINDS = ("", "0.0.0.0", "192.0.2.1", "192.0.2.2")
PORTS = (80, FIRST_CHOSEN_PORT, FIRST_CHOSEN_PORT + 1, FIRST_CHOSEN_PORT + 2, LAST_PORT)
USES = st.tuples(st.sampled_from(("tcp", "udp")), st.sampled_from(PORTS), st.sampled_from(BINDS), st.integers(1, 4))


@given(steps=st.lists(st.tuples(st.booleans(), USES, st.booleans()), max_size=30))
def test_any_history_says_what_a_list_of_the_ports_says(
    steps: list[tuple[bool, tuple[Literal["tcp", "udp"], int, str, int], bool]],
) -> None:
    ports, uses = HostPorts(), []
    for is_added, (protocol, public, bind, holder), in_bulk in steps:
        use = protocol, public, bind.replace("0.0.0.0", ""), holder
        binding = PortBinding(public=public, private=1, protocol=protocol, bind=bind)
        if is_added:
            ports.add_all((binding,), holder) if in_bulk else ports.add(protocol, public, bind, holder)
            uses.append(use)
        else:
            ports.discard_all((binding,), holder) if in_bulk else ports.discard(protocol, public, bind, holder)
            uses = [each for place, each in enumerate(uses) if place != (uses.index(use) if use in uses else None)]
    for protocol in ("tcp", "udp"):
        for bind in BINDS:
            is_any = bind in BINDS[:2]
            taken = [use for use in uses if use[0] == protocol and (is_any or use[2] in ("", bind))]
            for public in PORTS:
                holders = [use[3] for use in taken if use[1] == public]
                assert ports.holder(protocol, public, bind) == min(holders, default=None)
                assert ports.is_free(protocol, public, bind) == (not holders)
            used = {use[1] for use in taken}
            first = next(each for each in range(FIRST_CHOSEN_PORT, LAST_PORT) if each not in used)
            assert lowest_port(ports.used(protocol, bind)) == first


def test_last_port_is_found_and_then_there_is_none() -> None:
    rest = sum(port_bit(public) for public in range(FIRST_CHOSEN_PORT, LAST_PORT))
    assert count_free(rest) == 1
    assert lowest_port(rest) == LAST_PORT
    assert lowest_port(rest | port_bit(LAST_PORT)) is None
    assert port_bit(80) == port_bit(LAST_PORT + 1) == 0


@pytest.mark.tier(4)
def test_a_full_host_costs_no_more_than_an_empty_one() -> None:
    ports = HostPorts()
    began = time.thread_time()
    for holder in range(LAST_PORT - FIRST_CHOSEN_PORT + 1):
        public = lowest_port(ports.used("tcp", ""))
        assert public is not None
        ports.add("tcp", public, "", holder)
    for holder, public in enumerate(range(FIRST_CHOSEN_PORT, LAST_PORT + 1)):
        ports.discard("tcp", public, "", holder)
    assert time.thread_time() - began < 2, "16,383 ports take some 50 ms; one by one from the first they take a minute"
    assert not ports._holders


@pytest.mark.tier(4)
def test_one_port_on_each_of_many_addresses_is_as_quick() -> None:
    ports, rng = HostPorts(), Random(1)
    binds = [f"127.{number >> 8}.{number & 255}.1" for number in range(20_000)]
    for holder, bind in enumerate(binds):
        ports.add("tcp", 80, bind, holder)
    began = time.thread_time()
    for holder in rng.sample(range(20_000), 20_000):
        ports.discard("tcp", 80, binds[holder], holder)
        assert ports.is_free("tcp", 80, binds[holder])
    assert time.thread_time() - began < 1


@pytest.mark.parametrize(
    ("ports", "is_refused"),
    [
        (("80:80", "80:81"), True),
        (("80:80", "80:80/udp"), False),
        (("192.0.2.1:80:80", "192.0.2.2:80:80"), False),
        (("192.0.2.1:80:80", "80:80"), True),
        (("0.0.0.0:80:80", "192.0.2.1:80:80"), True),
        (("80", "80"), False),
    ],
)
def test_port_published_twice_is_refused(ports: tuple[str, ...], is_refused: bool) -> None:
    config: LaunchConfig = launch(ports=ports)
    if not is_refused:
        return check_launch(config)
    with pytest.raises(RefusedError, match="published twice"):
        check_launch(config)
    return None


@pytest.mark.tier(4)
def test_most_ports_are_checked_at_once() -> None:
    with processor_time() as took:
        check_launch(launch(ports=tuple(f"127.0.{number}.1:80:80" for number in range(MAX_PORTS))))
    assert took() < 0.1


@pytest.mark.tier(4)
def test_what_happens_to_containers_with_the_most_ports_costs_little() -> None:
    """Their ports were taken back and given again at each change: 300 ms of the leader for a stopped service."""
    config = launch(ports=tuple(f"{private}/tcp" for private in range(1, MAX_PORTS + 1)))
    state, rows = grown(3), {}
    for number in range(1, 187):
        first = FIRST_CHOSEN_PORT + number // 3 * MAX_PORTS
        ports = tuple(PortBinding(public=first + place, private=place + 1) for place in range(MAX_PORTS))
        rows[number] = Container(
            id=number,
            uuid=f"{number}",
            created=1000,
            environment_id=DEFAULT_ENVIRONMENT_ID,
            name=f"c{number}",
            launch=config,
            deployment_unit="",
            host_id=1 + number % 3,
            ports=ports,
        )
    state = msgspec.structs.replace(state, containers=rows)
    wanted = Batch(commands=tuple(SetContainerDesired(id=each, desired="removed", why="scaled down") for each in rows))
    indexes = indexes_of(state)
    with processor_time() as took:
        rehearse(state, [wanted], 2000, indexes)
        after = apply_proposals(state, [Proposal(id="p", at=2000, command=wanted)], indexes).state
    assert took() < 0.1, "some 3 ms"
    assert after is not None
    assert all(each.desired == "removed" for each in after.containers.values())
    check_indexes(indexes, after)


@pytest.mark.tier(4)
@pytest.mark.parametrize("binds", [1, 16])
def test_as_many_containers_as_can_end_at_once_give_their_ports_back_in_a_moment(binds: int) -> None:
    """The leader tries what it proposes and rolls that back, and each replica applies it: each is one step."""
    addresses = [f"127.0.{number}.1" if binds > 1 else "" for number in range(binds)]
    seen = ContainerStatus(status="gone", external_id="d" * 64, exit_code=137)
    hundred = (Observation(container_id=999, seen=seen),) * 100
    size = len(encode_command(ReportContainers(node=node_id(1), observations=hundred))) // 100
    service = make_service(1, 1)
    rows = []
    for number in range(APPLY_BYTES_PER_STEP // size):
        host, place = divmod(number, LAST_PORT // MAX_PORTS)
        ports = tuple(
            PortBinding(public=LAST_PORT - place * MAX_PORTS - each, private=each + 1, bind=addresses[each % binds])
            for each in range(MAX_PORTS)
        )
        rows.append(replace(make_slot(number + 1, service, number, make_host(host + 1), ports), desired="removed"))
    assert len(rows) <= MAX_ENDED
    state = crowd(3, [service], rows)
    reports = [
        ReportContainers(
            node=node_id(host),
            observations=tuple(Observation(container_id=row.id, seen=seen) for row in rows if row.host_id == host),
        )
        for host in (1, 2, 3)
    ]

    def measure() -> float:
        indexes = indexes_of(state)
        with processor_time() as tried:
            rehearse(state, reports, 2000, indexes)
        proposals = [Proposal(id=f"{number}", at=2000, command=report) for number, report in enumerate(reports)]
        with processor_time() as applied:
            after = apply_proposals(state, proposals, indexes).state
        print(f"{len(rows)} containers: tried in {tried():.3f} s, applied in {applied():.3f} s")
        assert after is not None
        assert all(row.removed for row in after.containers.values())
        check_indexes(indexes, after)
        return max(tried(), applied())

    assert least_of_tries(measure) < LONGEST
