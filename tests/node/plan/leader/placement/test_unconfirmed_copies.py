"""The scheduler leaves the choice among unconfirmed copies to a user, and remembers it."""

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import State
from node.plan.leader.placement.arrival import check_arrival, find_migration_groups
from node.state.rules.affinity import HOST_LABEL, pinned_to
from node.steps import finish
from tests.fakes.states import done, grown, launch, with_service, with_stack, with_unconfirmed
from tests.node.plan.leader.placement.test_volume_homes import after, hosts
from tests.node.plan.leader.services.test_lifecycle import planned
from tests.node.plan.leader.services.test_moving import without_docker
from tests.node.state.rules.test_requested_hosts import DOWN, UP, label

PER_HOST = {"corral.volumes": "per-host"}
NOT_ON_H1 = {f"{HOST_LABEL}_ne": "db=no"}
MOUNTS = ["db:/data", "/srv/db:/data"]


def service(mount: str = "db:/data", labels: dict[str, str] = PER_HOST, scale: int = 0) -> State:
    state = with_stack(done(grown(3), label(1, "no")))
    return after(with_service(state, scale=scale, launch=launch(data_volumes=(mount,), labels=labels)))


def in_doubt(mount: str = "db:/data", labels: dict[str, str] = PER_HOST) -> State:
    """A service without containers, whose data may be on any host."""
    return with_unconfirmed(service(mount, labels), mount.partition(":")[0], 1, 1, 2, 3)


def with_rule(state: State, rule: dict[str, str], scale: int) -> State:
    """Replace the scheduling rules of the first service, and scale it."""
    config = state.services[1].launch
    labels = {key: value for key, value in config.labels.items() if key in PER_HOST} | rule
    state = after(state, c.UpgradeService(id=1, launch=replace(config, labels=labels)), c.FinishUpgrade(id=1))
    return after(state, c.UpdateService(id=1, scale=scale))


@pytest.mark.parametrize(
    ("scale", "rule", "placed"),
    [(1, {}, []), (2, {}, []), (3, {}, [1, 2, 3]), (1, pinned_to("h3", {}), [3]), (2, NOT_ON_H1, [2, 3])],
)
def test_replicas_do_not_choose_among_copies(scale: int, rule: dict[str, str], placed: list[int]) -> None:
    assert hosts(with_rule(in_doubt(), rule, scale)) == placed


@pytest.mark.parametrize("mount", MOUNTS)
@pytest.mark.parametrize("restart", [(DOWN, UP), ()])
def test_each_choice_is_needed_once(mount: str, restart: tuple[c.SingleCommand, ...]) -> None:
    state = after(with_rule(with_rule(in_doubt(mount), pinned_to("h3", {}), 1), {}, 1), *restart)
    assert hosts(state) == [3]
    state = after(state, c.UpdateService(id=1, scale=2))
    assert (hosts(state), "one of several copies" in str(state.services[1].message)) == ([3], True)
    state = after(with_rule(with_rule(state, NOT_ON_H1, 2), {}, 2), DOWN, c.UpdateService(id=1, scale=2))
    assert hosts(state) == [2, 3]
    assert hosts(after(state, c.UpdateService(id=1, scale=3))) == [1, 2, 3]


@pytest.mark.parametrize("labels", [{}, PER_HOST])
@pytest.mark.parametrize("pins", [[3], [2, 3]])
def test_service_stays_with_its_chosen_copy(labels: dict[str, str], pins: list[int]) -> None:
    state = in_doubt(labels=labels)
    for pin in pins:  # A user may try one copy, and then choose the other.
        state = with_rule(after(state, DOWN), pinned_to(f"h{pin}", {}), 1)
        assert hosts(state) == [pin]
    if len(pins) == 1:
        assert hosts(after(with_rule(state, {}, 1), DOWN, UP)) == pins


@pytest.mark.parametrize("mount", MOUNTS)
def test_replica_waits_for_its_copy_while_docker_cannot_remove_its_predecessor(mount: str) -> None:
    state = with_unconfirmed(service(mount, scale=1), mount.partition(":")[0], 1, 2)
    state = without_docker(state, "hangs", runs=True)
    state = planned(done(state, c.SetContainerDesired(id=1, desired="removed", why="test")))
    assert 2 not in {row.host_id for row in state.containers.values()}


def test_container_that_never_ran_confirms_no_copy() -> None:
    state = with_rule(with_rule(in_doubt(), pinned_to("h3", {}), 1), NOT_ON_H1, 1)
    state = planned(done(state, c.UpdateService(id=1, scale=2)))
    assert hosts(state) == [2, 3]
    assert hosts(with_rule(after(done(state, UP)), {}, 2)) == [3]


@pytest.mark.parametrize(("mount", "labels"), [("db:/data", {"corral.volumes": "shared"}), ("db:/data:ro", {})])
def test_replicas_that_share_their_data_do_not_choose_a_copy(mount: str, labels: dict[str, str]) -> None:
    state = after(in_doubt(mount, labels), c.UpdateService(id=1, scale=2))
    assert (hosts(state), hosts(with_rule(state, pinned_to("h3", labels), 2))) == ([], [3, 3])


@pytest.mark.parametrize("folder", ["/srv", "/srv/db", "/srv/db/wal"])
def test_user_of_an_overlapping_folder_waits_too(folder: str) -> None:
    other = launch(data_volumes=(f"{folder}:/x",))
    assert hosts(after(with_service(in_doubt(MOUNTS[1], {}), "other", scale=1, launch=other))) == []


def test_unconfirmed_copy_does_not_block_the_move_of_a_shared_volume() -> None:
    config = launch(data_volumes=("db:/data:ro",), labels=PER_HOST)
    state = with_unconfirmed(after(with_service(service(scale=1), "backup", scale=1, launch=config)), "db", 1, 2)
    (group,) = find_migration_groups(state, state.hosts[1])
    assert finish(check_arrival(state, state.hosts[1], state.hosts[3], group)) is None


def test_mark_ends_with_its_copy_or_once_the_service_has_used_it() -> None:
    state = with_service(with_stack(grown(1)), scale=0, launch=launch(data_volumes=("db:/data",)))
    state = with_service(state, "other", scale=0)
    for service_id, name in ((1, "db"), (2, "db"), (1, "earlier"), (1, "removed")):
        state = with_unconfirmed(state, name, service_id, 1)
    state = after(after(state, UP), DOWN, c.ForgetVolume(host_id=1, name="removed"))
    assert state.hosts[1].unconfirmed_users == {"db": (2,), "earlier": (1,)}


def test_replicas_return_to_copies_that_a_neighbour_has_used_last() -> None:
    state = with_stack(grown(3))
    for name, mount in (("db", "db:/data"), ("backup", "db:/data:ro")):
        state = after(with_service(state, name, scale=3, launch=launch(data_volumes=(mount,), labels=PER_HOST)))
    assert hosts(after(state, DOWN, c.UpdateService(id=2, scale=0), c.UpdateService(id=1, scale=2))) == [1, 2]
