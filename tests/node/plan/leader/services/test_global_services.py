"""Global services follow the hosts: one container on each that the rules allow."""

from random import Random

import msgspec
import pytest

from node.commands import AdmitHost, Batch, FinishUpgrade, MarkHostDown, SetHostState, UpdateHost, UpgradeService
from node.model import Sidekick, State
from node.plan.leader.rounds import ClusterView, Planner
from node.state.rules.affinity import GLOBAL_LABEL, RULE_PREFIX
from tests.fakes.states import admit, done, launch, with_service
from tests.node.plan.leader.services.test_lifecycle import live, settled
from tests.node.plan.leader.services.test_moving import DEAD, modern
from tests.node.plan.leader.services.test_upgrades import Cluster, refused

EVERYWHERE = launch(labels={GLOBAL_LABEL: "true"})


def joined(number: int) -> AdmitHost:
    return admit(number)


def places(state: State) -> list[int | None]:
    return sorted((row.host_id for row in live(state)), key=str)


def test_global_service_runs_once_on_each_host_and_follows_new_ones() -> None:
    state = modern(hosts=3, scale=1, launch=EVERYWHERE)
    assert places(state) == [1, 2, 3]
    assert state.services[1].state == "active"
    state = settled(done(state, joined(4)), Random(2))
    assert places(state) == [1, 2, 3, 4]


def test_global_service_heeds_labels_of_hosts_and_their_changes() -> None:
    config = msgspec.structs.replace(EVERYWHERE, labels={**EVERYWHERE.labels, f"{RULE_PREFIX}host_label_ne": "role=db"})
    state = modern(hosts=3, scale=1, launch=config)
    state = settled(done(state, UpdateHost(id=2, labels={"role": "db"})), Random(2))
    assert places(state) == [1, 3]
    assert state.services[1].state == "active"
    assert places(settled(done(state, UpdateHost(id=2, labels={})), Random(3))) == [1, 2, 3]


def test_global_service_does_not_wait_for_hosts_that_are_down_or_inactive() -> None:
    state = done(modern(hosts=2, scale=1, launch=EVERYWHERE), MarkHostDown(id=1, why="test"))
    state = done(state, joined(3))
    state = settled(done(state, SetHostState(id=3, state="inactive")), Random(2), DEAD)
    assert places(state) == [1, 2]
    assert state.services[1].state == "active"


def test_global_service_is_upgraded_host_by_host() -> None:
    for start_first in (False, True):
        cluster = Cluster(scale=1, launch=EVERYWHERE)
        new = msgspec.structs.replace(EVERYWHERE, image_uuid="docker:nginx:1.9-alpine")
        cluster.do(UpgradeService(id=1, launch=new, start_first=start_first))
        assert cluster.run() == "upgraded"
        assert sorted(row.host_id or 0 for row in cluster.rows if row.launch == new) == [1, 2, 3]


def test_start_first_is_refused_only_if_the_new_containers_need_a_port_of_the_old_ones() -> None:
    def upgrade(port: str) -> UpgradeService:
        return UpgradeService(id=1, launch=msgspec.structs.replace(EVERYWHERE, ports=(port,)), start_first=True)

    cluster = Cluster(scale=1, launch=upgrade("81:80").launch)
    for port in ("81:80", "80"):
        assert "the old container has port 81/tcp" in refused(cluster.state, upgrade(port))
    cluster.do(upgrade("82:80"))
    assert cluster.run() == "upgraded"


def test_service_that_becomes_global_ends_with_one_container_on_each_host() -> None:
    cluster = Cluster(scale=3, launch=launch(requested_host_id=1))
    cluster.do(UpgradeService(id=1, launch=EVERYWHERE))
    assert cluster.run() == "upgraded"
    cluster.do(FinishUpgrade(id=1))
    assert cluster.run() == "active"
    assert places(cluster.state) == [1, 2, 3]


def test_global_service_waits_for_no_host_that_its_sidekick_excludes() -> None:
    sidekick = Sidekick(name="logs", launch=launch(labels={f"{RULE_PREFIX}host_label": "role=db"}))
    state = modern(hosts=3, scale=1, launch=EVERYWHERE, sidekicks=(sidekick,))
    state = settled(done(state, UpdateHost(id=2, labels={"role": "db"})), Random(2))
    assert (places(state), state.services[1].state) == ([2, 2], "active")


def test_global_service_waits_for_no_other_host_than_the_requested_one() -> None:
    state = modern(hosts=3, scale=1, launch=msgspec.structs.replace(EVERYWHERE, requested_host_id=2))
    assert (places(state), state.services[1].state) == ([2], "active")


@pytest.mark.parametrize("labels", [{}, EVERYWHERE.labels])
def test_service_follows_its_neighbour_at_once(labels: dict[str, str]) -> None:
    state = modern(hosts=3, scale=1, launch=launch(labels={**labels, f"{RULE_PREFIX}container_label": "role=db"}))
    state = with_service(state, name="db", scale=1, launch=launch(labels={"role": "db"}, requested_host_id=2))
    planner, rng = Planner(), Random(2)
    for _ in range(2):
        state = done(state, Batch(commands=planner.round(state, ClusterView(), 100_000, rng).commands))
    assert places(state) == [2, 2]
    assert settled(state, rng).services[1].state == "active"
