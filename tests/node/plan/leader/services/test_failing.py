"""Containers that their host cannot start run on another one, with few attempts if none can."""

from tests.fakes.service_world import STEP_MS, ServiceWorld
from tests.fakes.states import grown, launch, with_service, with_stack

MINUTE = 60_000 // STEP_MS


def world(broken: set[int], hosts: int = 3, scale: int = 3, **options: object) -> ServiceWorld:
    cluster = ServiceWorld(with_service(with_stack(grown(hosts)), scale=scale, launch=launch(**options)))
    cluster.broken = broken
    return cluster


def pass_time(cluster: ServiceWorld, minutes: float) -> int:
    """Return the most containers that there were at once."""
    most = 0
    for _ in range(int(minutes * MINUTE)):
        cluster.step()
        most = max(most, len(cluster.live(1)))
    return most


def test_container_runs_on_another_host_if_its_own_cannot_start_it() -> None:
    cluster = world({1})
    pass_time(cluster, 0.4)
    assert len(cluster.serving(1)) == 2, "it has half a minute to succeed"
    assert pass_time(cluster, 1.0) == 4
    assert len(cluster.serving(1)) == len(cluster.live(1)) == 3
    assert {row.host_id for row in cluster.live(1)} == {2, 3}
    assert cluster.state.services[1].state == "active"


def test_next_host_gets_its_turn_if_the_first_one_fails_too() -> None:
    cluster = world({1, 2, 3}, hosts=4, scale=1)
    pass_time(cluster, 20)
    assert [row.host_id for row in cluster.serving(1)] == [4]


def test_container_that_no_host_can_start_is_tried_elsewhere_less_and_less_often() -> None:
    cluster = world({1, 2, 3})
    assert pass_time(cluster, 60) <= 4
    made = cluster.state.services[1].create_index
    assert 3 + 3 <= made <= 3 + 3 * 8
    pass_time(cluster, 60)
    assert cluster.state.services[1].create_index <= made + 3 * 2
    cluster.broken = set()
    pass_time(cluster, 2)
    assert len(cluster.serving(1)) == len(cluster.live(1)) == 3


def test_container_with_data_on_its_host_stays_and_tries_again() -> None:
    cluster = world({1}, data_volumes=("db:/var/lib/db",))
    pass_time(cluster, 0.1)
    before = {row.id for row in cluster.live(1)}
    pass_time(cluster, 10)
    assert {row.id for row in cluster.live(1)} == before
