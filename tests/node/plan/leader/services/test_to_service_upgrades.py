"""Upgrades to another service, and restarts in batches."""

from itertools import pairwise
from random import Random

import pytest
from hypothesis import given, strategies as st

from node.commands import (
    AddServiceLink,
    CancelUpgrade,
    ContinueUpgrade,
    FinishUpgrade,
    RestartService,
    RollBackUpgrade,
    UpgradeToService,
)
from node.model import WantedLink
from node.plan.leader.services.to_service_upgrades import next_scales
from tests.fakes.states import launch, with_service
from tests.node.plan.leader.services.test_lifecycle import settled
from tests.node.plan.leader.services.test_upgrades import NEW, Cluster


def scales(old: int, final: int, batch: int) -> list[tuple[int, int]]:
    steps = [(old, 0)]
    while (following := next_scales(*steps[-1], final, batch)) != steps[-1]:
        steps.append(following)
    return steps


def test_steps_are_those_of_rancher() -> None:
    assert scales(2, 5, 2) == [(2, 0), (2, 2), (2, 4), (1, 4), (1, 5), (0, 5)]


@given(st.integers(0, 30), st.integers(1, 30), st.integers(1, 12))
def test_steps_end_and_never_leave_fewer_than_both_scales_want(old: int, final: int, batch: int) -> None:
    steps = scales(old, final, batch)
    assert steps[-1] == (0, final)
    assert min(map(sum, steps)) >= min(old, final)
    assert max(map(sum, steps)) <= max(old, final + batch)
    for (a, b), (c, d) in pairwise(steps):
        assert 0 <= a - c <= batch
        assert 0 <= d - b <= batch


class Pair(Cluster):
    """Service 1 and its successor, 2, which has no containers yet; service 3 has a link to the first."""

    def __init__(self, scale: int) -> None:
        super().__init__(scale=scale)
        state = with_service(self.state, "web-v2", launch=NEW, scale=0)
        self.state = settled(with_service(state, "front", launch=launch()), Random(9))
        self.do(AddServiceLink(id=3, link=WantedLink(service_id=1, name="backend")))

    def begin(self, final: int = 2) -> None:
        self.do(UpgradeToService(id=1, to_id=2, final_scale=final, batch_size=1, interval_ms=500, update_links=True))

    @property
    def scales(self) -> tuple[int, int]:
        return self.state.services[1].scale, self.state.services[2].scale


def test_successor_takes_over_with_links_and_the_old_service_stays_empty() -> None:
    pair = Pair(2)
    pair.begin(3)
    assert pair.run() == "upgraded"
    assert pair.scales == (0, 3)
    links = {(link.service_id, link.name) for link in pair.state.services[3].links}
    assert links == {(1, "backend"), (2, "backend")}
    pair.do(FinishUpgrade(id=1))
    assert pair.run() == "active"
    assert pair.scales == (0, 3)
    assert pair.state.services[1].succession is None


@pytest.mark.parametrize("seconds", [0, 2, 30])
def test_upgrade_to_another_service_can_be_canceled_continued_and_rolled_back(seconds: int) -> None:
    pair = Pair(3)
    pair.begin()
    pair.run(seconds)
    if pair.state.services[1].state == "upgrading":
        pair.do(CancelUpgrade(id=1))
        assert pair.run() == "canceled-upgrade"
        stopped_at = pair.scales
        pair.run(10)
        assert pair.scales == stopped_at
        pair.do(ContinueUpgrade(id=1))
        assert pair.run() == "upgraded"
    pair.do(RollBackUpgrade(id=1))
    assert pair.run() == "active"
    assert pair.scales == (3, 0)
    assert pair.fewest >= 3, "the front service has one more"


def test_restart_goes_in_batches_and_keeps_the_containers() -> None:
    cluster = Cluster(scale=5)
    before = {row.id for row in cluster.rows}
    cluster.do(RestartService(id=1, batch_size=2, interval_ms=1000))
    restarted = list[int]()
    for _ in range(60):
        cluster.step()
        cluster.now += 250
        restarted.append(sum(row.seen.starts == 2 for row in cluster.rows))
    assert cluster.state.services[1].state == "active"
    assert {row.id for row in cluster.rows} == before
    assert sorted(set(restarted)) == [2, 4, 5]
    assert restarted.count(2) >= 1000 / 250, "there is a pause between two batches"
