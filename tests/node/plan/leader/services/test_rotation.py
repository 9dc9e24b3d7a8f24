"""A new value of a secret reaches all containers of a service, one at a time, whatever else goes on."""

from random import Random

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import LaunchConfig, SealedSecret, SecretMount, State
from node.model.sealing import seal_secret
from node.model.secret_purposes import file_purpose
from node.state.jobs import START_ONCE
from node.state.volumes.single_writer import VOLUMES_LABEL
from tests.fakes.service_world import ServiceWorld
from tests.fakes.states import done
from tests.node.capabilities.keys.test_join_secrets import make_state

LAUNCH = LaunchConfig(image_uuid="docker:web", secrets=(SecretMount("db", "/run/secrets/db"),))


def sealed(state: State, value: bytes) -> SealedSecret:
    return seal_secret(state.environment_keys[1], value, file_purpose("db"), Random(1))


def with_secret() -> State:
    state = make_state()
    return done(state, c.CreateSecret(uuid="db", environment_id=5, name="db", secret=sealed(state, b"one")))


def running(launch: LaunchConfig = LAUNCH) -> ServiceWorld:
    world = ServiceWorld(done(with_secret(), c.CreateStack(uuid="stack", environment_id=5, name="rotated")))
    stack_id = max(world.state.stacks)
    assert world.try_(
        c.CreateService(uuid="s", stack_id=stack_id, name="web", scale=3, launch=launch, start_on_create=True)
    )
    assert run(world) == ("active", [1, 1, 1])
    return world


def change(world: ServiceWorld) -> None:
    assert world.try_(c.UpdateSecret(id=1, secret=sealed(world.state, b"two")))


def run(world: ServiceWorld, steps: int = 40) -> tuple[str, list[int]]:
    """Return the service's state, and the versions with which its containers run."""
    for _ in range(steps):
        world.step()
        assert sum(row.seen.starts <= row.restarts_wanted for row in world.serving(1)) <= 1
    return world.state.services[1].state, sorted(row.seen.secrets_version for row in world.serving(1))


@pytest.mark.parametrize("forgets", [0, 0.5])
def test_each_container_restarts_once_and_only_then_is_the_service_active(forgets: float) -> None:
    world = running()
    world.forgets, world.eager = forgets, 0.4
    change(world)
    seen = [run(world, 1) for _ in range(80)]
    assert all(versions == [2, 2, 2] for state, versions in seen if state == "active")
    assert seen[-1][0] == "active"
    assert [row.seen.starts for row in world.live(1)] == [2, 2, 2]


def test_value_with_which_a_container_ends_goes_no_further_until_it_is_corrected() -> None:
    world = running()
    change(world)
    assert run(world, 3) == ("updating-active", [1, 1, 2])
    first = world.live(1)[0]
    host = world.state.hosts[first.host_id or 0]
    ended = c.Observation(container_id=first.id, seen=replace(first.seen, status="exited", message="bad password"))
    world.try_(c.ReportContainers(node=host.node, observations=(ended,)))
    world.eager = 0
    assert run(world) == ("updating-active", [1, 1])
    assert not any(row.restarts_wanted for row in world.serving(1))
    assert "bad password" in str(world.state.services[1].message)
    world.eager = 1
    change(world)
    assert run(world) == ("active", [3, 3, 3])


def test_host_that_is_away_holds_up_nothing_and_follows_later() -> None:
    world = running(replace(LAUNCH, data_volumes=("data:/data",), labels={VOLUMES_LABEL: "per-host"}))
    world.dead.add(1)
    run(world)
    change(world)
    assert run(world)[1] == [1, 2, 2]
    world.dead.clear()
    assert run(world) == ("active", [2, 2, 2])


def test_new_value_reaches_both_sides_of_an_upgrade() -> None:
    world = running()
    assert world.try_(c.UpgradeService(id=1, launch=replace(LAUNCH, tty=True)))
    run(world, 5)
    change(world)
    assert run(world) == ("upgraded", [2, 2, 2])
    change(world)
    assert run(world, 20) == ("upgraded", [3, 3, 3])
    assert world.try_(c.RollBackUpgrade(id=1))
    assert run(world) == ("active", [3, 3, 3])


@pytest.mark.parametrize(("policy", "version"), [(None, 1), ("on-failure", 2)])
def test_container_that_may_end_restarts_only_if_it_is_also_retried(policy: str | None, version: int) -> None:
    world = running(replace(LAUNCH, labels={START_ONCE: "true"}, restart_policy=policy))
    change(world)
    assert run(world) == ("active", [version] * 3)


def test_stopped_service_stays_stopped() -> None:
    world = running()
    assert world.try_(c.DeactivateService(id=1))
    change(world)
    assert run(world) == ("inactive", [])
