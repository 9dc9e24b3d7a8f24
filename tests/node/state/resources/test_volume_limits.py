"""A host never forgets data that a service may need; at its limit it takes no new data instead."""

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import LaunchConfig, SlotVolume, State
from node.state import apply
from node.state.resources.volume_limits import AT_LIMIT, MAX_LEFT_ANONYMOUS, MAX_VOLUME_USES
from node.state.resources.volumes import MAX_REMEMBERED
from node.state.rules.affinity import pinned_to
from tests.fakes.states import done, launch, with_service
from tests.node.plan.leader.placement.test_volume_homes import AGAIN, CLOSE, DB, OPEN, PG, after, having, written
from tests.node.plan.leader.services.test_lifecycle import NOW, shop
from tests.node.state.rules.test_requested_hosts import DOWN, GLOBAL, UP, hosts_of, visitor

ON_H1 = pinned_to("h1", {})


def filled(state: State, count: int, *, scale: int = 0) -> State:
    """Let new services use `count` volumes on h1, and then scale them to `scale`."""
    names = [f"v{number}" for number in range(count)]
    for start in range(0, count, 64):
        state = with_service(state, f"s{start}", scale=1, launch=having(*names[start : start + 64], labels=ON_H1))
        state = after(state, c.UpdateService(id=max(state.services), scale=scale))
    return state


@pytest.mark.parametrize("config", [DB, PG])
@pytest.mark.parametrize("is_recreated", [False, True])
def test_service_waits_for_its_data_however_much_others_leave(config: LaunchConfig, is_recreated: bool) -> None:
    state = after(shop(scale=1, launch=config), DOWN)
    if is_recreated:
        state = after(state, c.RemoveService(id=1), replace(AGAIN, launch=config, scale=0))
    service_id = max(state.services)
    state = after(filled(state, MAX_VOLUME_USES - 1), CLOSE, replace(UP, id=service_id))
    assert (hosts_of(state, service_id), hosts_of(after(state, OPEN), service_id)) == ([], [1])


@pytest.mark.parametrize("scale", [0, 1])
@pytest.mark.parametrize("labels", [ON_H1, ON_H1 | GLOBAL])
def test_full_host_takes_new_data_only_after_some_is_removed(scale: int, labels: dict[str, str]) -> None:
    state = filled(after(shop(scale=1, launch=DB), c.RemoveService(id=1)), MAX_VOLUME_USES - 1, scale=scale)
    state = after(with_service(state, "new", scale=1, launch=replace(PG, labels=labels)))
    new = max(state.services)
    assert (hosts_of(state, new), AT_LIMIT in str(state.services[new].message)) == ([], True)
    assert hosts_of(after(state, c.ForgetVolume(host_id=1, name="db")), new) == [1]
    for config, host_id in ((having("v0"), 1), (having("other"), None)):
        visited = after(state, visitor(config, 1))
        assert visited.containers[max(visited.containers)].host_id == host_id


def test_commands_that_record_data_are_refused_on_a_full_host() -> None:
    state = after(shop(scale=1, launch=replace(PG, labels={"corral.move": "always"})), CLOSE)
    state = filled(after(with_service(state, "db", scale=1, launch=DB), OPEN), MAX_VOLUME_USES, scale=1)
    for command in (
        c.RecordVolumeHomes(name="found", host_ids=(1,)),
        c.UpgradeService(id=1, launch=PG),
        c.MoveVolume(uuid="move", host_id=2, target_id=1, volumes=("db",)),
    ):
        assert AT_LIMIT in str(apply(state, command, at=NOW).result)


def test_host_below_its_limit_takes_a_moved_volume() -> None:
    state = filled(after(done(shop(scale=1, launch=DB), CLOSE), OPEN), MAX_VOLUME_USES - 1)
    move = c.MoveVolume(uuid="move", host_id=2, target_id=1, volumes=("db",))
    assert done(state, move).hosts[1].holds


def test_every_user_of_a_copy_keeps_its_claim() -> None:
    state, ids = shop(scale=1, launch=DB), range(1, 21)
    for each in ids[1:]:
        state = with_service(state, f"s{each}", scale=1, launch=DB)
    state = after(state, *(replace(DOWN, id=each) for each in ids), visitor(DB, 2))
    assert [hosts_of(after(state, replace(UP, id=each)), each) for each in ids] == [[1]] * len(ids)


def with_anonymous(state: State, service_id: int, count: int) -> State:
    left = tuple(
        SlotVolume(name=f"{each:064}", path="/a", service_id=service_id, number=each + 2, sidekick="", left_at=0)
        for each in range(count)
    )
    return replace(state, hosts=state.hosts | {1: replace(state.hosts[1], anonymous_volumes=left)})


@pytest.mark.parametrize(("owner", "kept"), [(1, MAX_REMEMBERED + 1), (9, 1)])
def test_anonymous_volumes_are_remembered_while_their_service_exists(owner: int, kept: int) -> None:
    state = with_anonymous(written(after(shop(scale=1))), owner, MAX_REMEMBERED)
    assert len(after(state, DOWN).hosts[1].anonymous_volumes) == kept


def test_host_with_too_many_anonymous_volumes_takes_no_container_until_their_service_is_removed() -> None:
    state = with_anonymous(shop(scale=0), 1, MAX_LEFT_ANONYMOUS)
    state = after(with_service(state, "new", scale=1, launch=launch(labels=ON_H1)))
    assert (hosts_of(state, 2), hosts_of(after(state, c.RemoveService(id=1)), 2)) == ([], [1])
