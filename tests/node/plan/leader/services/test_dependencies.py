"""Services that wait for others of their stack, and jobs that are tried again."""

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from node.commands import (
    ActivateService,
    Batch,
    CreateService,
    DeactivateService,
    RollBackUpgrade,
    UpdateService,
    UpgradeService,
)
from node.model import ContainerStatus, Sidekick, State
from node.plan.host.agent import plan_host
from node.plan.host.agent_steps import AgentMemory
from node.plan.leader.rounds import Planner
from node.state.apply import apply
from node.state.jobs import START_ONCE
from tests.fakes.service_world import ServiceWorld
from tests.fakes.states import done, launch, with_service
from tests.node.plan.host.test_agent import make
from tests.node.plan.leader.services.test_lifecycle import ALL_UP, NOW, live, planned, report, settled, shop

JOB = launch(labels={START_ONCE: "true"})


def waiting(condition: str, **db: Any) -> State:
    """`web` depends on `db`, whose first container is 1."""
    return planned(with_service(shop(scale=1, depends_on={"DB": condition}), "db", **db))


def seen(state: State, status: Any, starts: int = 1, **more: Any) -> State:
    return report(state, state.containers[1], ContainerStatus(status=status, starts=starts, **more))


def has_begun(state: State) -> bool:
    return any(row.service_id == 1 and row.desired == "running" for row in live(state))


@pytest.mark.parametrize(
    ("condition", "status", "more", "message"),
    [
        ("started", "pulling", {}, "start"),
        ("started", "error", {"message": "no image"}, "start: shop_db_1 has failed: no image"),
        ("started", "running", {"health": "starting"}, None),
        ("started", "exited", {"exit_code": 0}, None),
        ("healthy", "running", {"health": "starting"}, "be healthy"),
        ("healthy", "running", {"health": "healthy"}, None),
        ("healthy", "running", {}, None),
        ("completed", "running", {}, "complete"),
        ("completed", "exited", {"exit_code": 3}, "complete: shop_db_1 exited with code 3; see `node logs shop_db_1`"),
        ("completed", "exited", {"exit_code": 0}, None),
    ],
)
def test_service_waits_until_its_condition_holds(
    condition: str, status: str, more: dict[str, Any], message: str | None
) -> None:
    state = planned(seen(waiting(condition, launch=JOB), status, **more), Random(2))
    assert has_begun(state) == (message is None)
    assert state.services[1].message == (message and f"waits for DB to {message}")


def test_dependency_that_needs_a_person_is_named_with_the_reason() -> None:
    for state, words in (
        (planned(shop(depends_on={"db": "started"})), "the stack has no service db"),
        (waiting("started", start_on_create=False), "it is stopped"),
        (waiting("completed"), "it is kept running"),
        (settled(waiting("started", scale=4, launch=launch(ports=("80:80",)))), "db: no host fits"),
    ):
        assert words in (state.services[1].message or "")
        assert not has_begun(state)
        assert has_begun(planned(done(state, UpdateService(id=1, depends_on={})), Random(2)))


def test_service_waits_for_a_sidekick_of_another() -> None:
    state = shop(depends_on={"vpn": "started"})
    state = planned(with_service(state, "db", sidekicks=(Sidekick(name="vpn", launch=launch()),)))
    assert not has_begun(planned(seen(state, "running")))
    assert has_begun(settled(state, Random(2)))


def test_only_activation_waits_also_the_second_one() -> None:
    rng = Random(2)
    state = done(settled(waiting("started"), rng), DeactivateService(id=2))
    state = settled(done(state, UpdateService(id=1, scale=2)), rng)
    assert (state.services[1].state, len(live(state))) == ("active", 3)
    state = settled(done(settled(done(state, DeactivateService(id=1))), ActivateService(id=1)))
    assert not has_begun(state)
    assert has_begun(settled(done(state, ActivateService(id=2))))


def test_skipped_dependency_counts_again_at_the_next_start() -> None:
    state = done(waiting("started", start_on_create=False), UpdateService(id=1, skip_dependencies=("DB", "other")))
    assert state.services[1].skip_dependencies == ("DB",)
    state = settled(state, Random(2))
    assert (state.services[1].state, state.services[1].skip_dependencies) == ("active", ())
    state = done(settled(done(state, DeactivateService(id=1))), UpdateService(id=1, skip_dependencies=("DB",)))
    assert not has_begun(settled(done(state, ActivateService(id=1))))


def test_upgrade_of_a_waiting_service_waits_too() -> None:
    state = planned(done(waiting("started"), UpgradeService(id=1, launch=launch(user="1"))), Random(2))
    assert not has_begun(state)
    assert settled(state, Random(2)).services[1].state == "upgraded"


def both_upgraded(condition: str, **db: Any) -> ServiceWorld:
    """`web` and `db` have run, and are told to upgrade at the same moment."""
    state = seen(waiting(condition, **db), "exited" if condition == "completed" else "running", exit_code=0)
    world = ServiceWorld(state)
    go_on(world)
    for each in state.services.values():
        assert world.try_(UpgradeService(id=each.id, launch=replace(each.launch, user="new")))
    return world


def go_on(world: ServiceWorld) -> tuple[str, list[str | None]]:
    """Return the state of `web` after a while, and the users of all its containers."""
    for _ in range(20):
        world.step()
    return world.state.services[1].state, [row.launch.user for row in world.live(1)]


@pytest.mark.parametrize(("code", "end"), [(0, ("upgraded", [None, "new"])), (3, ("active", [None]))])
def test_upgrade_waits_for_its_migration_and_is_taken_back_if_that_fails(code: int, end: object) -> None:
    world = both_upgraded("completed", launch=JOB)
    assert go_on(world) == ("upgrading", [None])
    end_job(world, code)
    assert go_on(world) == end
    assert ("shop_db_1 exited with code 3" in world.state.services[1].upgrade_failure) == bool(code)


def upgraded_twice(tries: int = 1) -> ServiceWorld:
    """An upgrade of `web` is not finished, and the next one waits for a migration that runs."""
    world = both_upgraded("completed", launch=JOB)
    go_on(world)
    end_job(world, 0)
    assert go_on(world)[0] == "upgraded"
    assert world.try_(UpgradeService(id=2, launch=replace(JOB, user="third")))
    for each in range(tries):
        assert world.try_(UpgradeService(id=1, launch=launch(user=f"third{each}")))
    assert go_on(world) == ("upgrading", ["new"])
    return world


def end_job(world: ServiceWorld, code: int) -> None:
    (job,) = world.serving(2)
    world.state = report(world.state, job, replace(job.seen, status="exited", exit_code=code))


@pytest.mark.parametrize("tries", [1, 2])
def test_failed_migration_leaves_the_upgrade_before_it_as_it_was(tries: int) -> None:
    world = upgraded_twice(tries=tries)
    serving = world.serving(1)
    end_job(world, 3)
    assert go_on(world) == ("active", ["new"])
    assert (world.serving(1), world.state.services[1].launch.user) == (serving, "new")
    assert "exited with code 3" in world.state.services[1].upgrade_failure


def test_failed_migration_brings_back_the_container_that_a_failed_upgrade_has_stopped() -> None:
    world = upgraded_twice()
    assert world.try_(RollBackUpgrade(id=1))
    go_on(world)
    assert world.try_(UpgradeService(id=1, launch=launch(user="bad"), skip_dependencies=("DB",)))
    assert go_on(world) == ("upgraded", ["new", "bad"])
    (bad,) = world.serving(1)
    world.state = report(world.state, bad, replace(bad.seen, status="exited", exit_code=1))
    assert world.try_(UpgradeService(id=1, launch=launch(user="mended")))
    end_job(world, 3)
    assert go_on(world) == ("active", ["new"])
    assert world.serving(1)


def test_second_upgrade_that_waits_gives_way_so_that_a_lost_container_is_replaced() -> None:
    world = upgraded_twice()
    world.dead = {world.live(1)[0].host_id or 0}
    assert go_on(world) == ("active", ["new"])
    assert world.live(1)[0].host_id not in world.dead


def test_upgrade_is_taken_back_with_the_second_one_of_its_dependency() -> None:
    world = upgraded_twice()
    world.state = settled(with_service(world.state, "front"), Random(4))
    assert world.try_(UpdateService(id=3, depends_on={"web": "started"}))
    assert world.try_(UpgradeService(id=3, launch=launch(user="third")))
    end_job(world, 3)
    go_on(world)
    assert (world.state.services[3].state, world.state.services[3].launch.user) == ("active", None)


def test_only_the_upgrade_that_says_so_skips_a_migration() -> None:
    world = both_upgraded("completed", launch=JOB)
    assert world.try_(UpgradeService(id=1, launch=launch(user="a"), skip_dependencies=("DB",)))
    assert go_on(world) == ("upgraded", [None, "a"])
    assert world.try_(UpgradeService(id=1, launch=launch(user="b")))
    assert go_on(world) == ("upgrading", ["a"])


def test_job_that_was_rolled_back_counts_as_completed_for_the_next_upgrade() -> None:
    world = both_upgraded("completed", launch=JOB)
    go_on(world)
    assert world.try_(RollBackUpgrade(id=2))
    assert go_on(world) == ("active", [None])
    assert world.try_(UpgradeService(id=1, launch=launch(user="new")))
    assert go_on(world) == ("upgraded", [None, "new"])


@pytest.mark.parametrize("goes_back", [False, True])
def test_upgrade_follows_that_of_its_dependency(goes_back: bool) -> None:
    world = both_upgraded("started")
    world.eager = 0.0
    assert go_on(world) == ("upgrading", [None])
    world.eager = 1.0
    assert not goes_back or world.try_(RollBackUpgrade(id=2))
    assert go_on(world) == (("active", [None]) if goes_back else ("upgraded", [None, "new"]))


def test_upgrade_that_waits_is_taken_back_so_that_a_lost_container_is_replaced() -> None:
    world = both_upgraded("completed", launch=JOB)
    go_on(world)
    world.dead = {world.live(1)[0].host_id or 0}
    assert go_on(world) == ("active", [None])
    assert world.live(1)[0].host_id not in world.dead


def test_upgrade_does_not_wait_for_a_service_that_is_only_down() -> None:
    world = ServiceWorld(settled(done(settled(waiting("healthy"), Random(2)), DeactivateService(id=2)), Random(3)))
    assert world.try_(UpgradeService(id=1, launch=launch(user="new")))
    assert go_on(world) == ("upgraded", [None, "new"])


def test_same_leader_goes_on_in_the_round_after_the_report() -> None:
    state, planner, rng = waiting("started"), Planner(), Random(2)
    assert not planner.round(state, ALL_UP, NOW, rng).commands
    state = seen(state, "running")
    assert has_begun(done(state, Batch(commands=planner.round(state, ALL_UP, NOW, rng).commands)))


def test_cycle_is_refused_however_it_is_closed() -> None:
    state = with_service(shop(depends_on={"db": "started"}), "api", depends_on={"web": "healthy"})
    for command, cycle in (
        (
            CreateService(uuid="u", stack_id=1, name="db", launch=JOB, depends_on={"api": "started"}),
            "db → api → web → db",
        ),
        (UpdateService(id=1, depends_on={"Web": "started"}), "web → web"),
        (UpdateService(id=2, name="db"), "db → web → db"),
    ):
        applied = apply(state, command, at=NOW)
        assert cycle in str(applied.result)
        assert applied.state.services == state.services


@pytest.mark.parametrize(
    ("policy", "code", "starts", "again"),
    [
        ("on-failure", 1, 50, True),
        ("on-failure:0", 1, 50, True),
        ("on-failure", 0, 1, False),
        ("on-failure:2", 1, 2, True),
        ("on-failure:2", 1, 3, False),
        *((policy, 1, 1, False) for policy in (None, "no", "always", "unless-stopped")),
    ],
)
def test_job_is_tried_again_as_its_policy_says(policy: str | None, code: int, starts: int, again: bool) -> None:
    state = planned(shop(hosts=1, scale=1, launch=launch(labels=JOB.labels, restart_policy=policy)))
    there = make(state.containers[1], "exited", exit_code=code, finished=NOW)
    state = planned(seen(state, "exited", starts, exit_code=code, started=there.started))
    assert bool(plan_host(state, 1, (there,), AgentMemory(), NOW, state_is_current=True).actions) == again
    assert state.services[1].state == ("activating" if again else "active")
