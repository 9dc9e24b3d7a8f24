"""The doctor of all hosts: which pairs it examines, which edge it names, and how short its report is."""

from itertools import combinations, permutations
from typing import Any

import msgspec
import pytest

from node.capabilities.monitoring.cluster_doctor import MAX_PEERS, ClusterDoctor, ExamineRequest
from node.capabilities.monitoring.plan.examination import MAX_PAIRS, LocatedFinding, fold, locate, plan_pairs
from node.peers.rpc import PeerCaller
from protocol.errors import DecodeError
from protocol.join import Finding
from protocol.messages import Kind
from protocol.probe import MAX_KEYS
from tests.fakes.states import node_id
from tests.node.capabilities.monitoring.test_doctor import ward

pytestmark = pytest.mark.tier(2)

NAMES = [f"h{number}" for number in range(1, 51)]


def bad(rows: list[dict[str, Any]]) -> list[tuple[str, str]]:
    return [(row["check"].rstrip("0123456789 "), row["where"]) for row in rows if row["level"] != "ok"]


@pytest.mark.parametrize("count", [0, 1, 2, 3, 4, 24, 25])
def test_every_pair_of_a_small_cluster_is_examined_once(count: int) -> None:
    pairs = [tuple(sorted((host, to))) for host, peers in plan_pairs(range(count)).items() for to in peers]
    assert sorted(pairs) == list(combinations(range(count), 2))


@pytest.mark.parametrize("count", [26, 50, 1000])
def test_pairs_of_a_large_cluster_are_bounded_and_leave_no_host_out(count: int) -> None:
    plan = plan_pairs(range(count))
    assert all(plan.values())
    assert sum(map(len, plan.values())) <= max(MAX_PAIRS, count)


def test_fifty_hosts_with_one_that_is_cut_off_make_four_rows() -> None:
    found = [LocatedFinding(Finding("docker", "ok", name), name) for name in NAMES]
    for host, to in permutations(NAMES, 2):
        found.append(
            LocatedFinding(Finding("UDP 8090", "fail" if "h7" in (host, to) else "ok", f"{host} {to}"), host, to)
        )
    rows = fold(found)
    many = "h1, h2, h3 and 46 more"
    assert [row["where"] for row in rows] == [f"{many} → h7", f"h7 → {many}", "h1, h2, h3 and 47 more", "2352 edges"]
    assert {"from": "h50", "to": "h7"} in rows[0]["edges"]


def test_what_all_say_about_one_host_is_one_finding_and_tunnels_to_a_silent_host_are_none() -> None:
    said = [Finding("h2: docker", "fail", "down"), Finding("tunnel to h3", "fail"), Finding("tunnel to h4", "fail")]
    found = [each for name in ("h1", "h2") for each in locate(name, said, NAMES, {"h3"})]
    assert bad(fold(found)) == [("docker", "h2"), ("tunnel", "h1, h2 → h4")]


async def test_healthy_hosts_stay_healthy_however_often_they_are_examined() -> None:
    async with ward() as hosts:
        for _ in range(MAX_KEYS // 2 + 1):
            rows = await ClusterDoctor(hosts.doctor(1)).examine()
            assert bad(rows) == []
        assert {row["where"] for row in rows} == {"h1, h2, h3", "6 edges", "3 edges"}


async def test_edges_between_other_hosts_are_named() -> None:
    async with ward(mute=3) as hosts:
        rows = await ClusterDoctor(hosts.doctor(1)).examine()
        assert bad(rows) == [("peer port TCP", "h2, h1 → h3"), ("peer port UDP", "h2, h1 → h3")]
        assert "h3" in rows[0]["try"]


async def test_dead_host_is_one_finding() -> None:
    async with ward(mute=3) as hosts:
        hosts.down.add(node_id(3))
        doctor = ClusterDoctor(hosts.doctor(1))
        assert bad(await doctor.examine()) == [("host", "h3")]
        assert bad(await doctor.examine(doctor.doctor.others()[1])) == [("host", "h3")]


async def test_hosts_that_refuse_the_request_are_examined_from_here() -> None:
    async with ward() as hosts:
        hosts.refused_kinds = (Kind.EXAMINE,)
        rows = await ClusterDoctor(hosts.doctor(1)).examine()
        assert bad(rows) == [("own checks", "h2, h3")]
        assert "2 of 3 pairs" in rows[-1]["detail"]


@pytest.mark.parametrize(
    "payload",
    [b"\xc1", msgspec.msgpack.encode(ExamineRequest((node_id(2),) * (MAX_PEERS + 1)))],
    ids=["broken", "long"],
)
async def test_invalid_request_is_refused(payload: bytes) -> None:
    async with ward() as hosts:
        with pytest.raises(DecodeError):
            await ClusterDoctor(hosts.doctor(1)).part.handlers[Kind.EXAMINE](
                PeerCaller(node_id(2), "127.0.9.2"), payload
            )
