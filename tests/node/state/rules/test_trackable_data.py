"""No new service has untracked data; a migrated one is reported, and loses nothing unasked."""

from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.monitoring.plan.problems.migrated import problems_of_migrated_rows
from node.model import LaunchConfig, Sidekick, State
from node.plan.host.agent import observe
from node.plan.host.agent_steps import Attempt
from node.ports import EngineContainer
from node.state.host_removal import summarize_given_up
from node.state.resources.slot_volumes import UNTRACKED_VOLUME_WARNING
from node.state.resources.volumes import MAX_NAME, MAX_TRACKED_MOUNTS, data_on_host
from node.state.rules.affinity import pinned_to
from tests.fakes.states import done, grown, launch, node_id, with_service, with_stack
from tests.node.api.test_existing_volumes import PROJECT, Site
from tests.node.plan.leader.placement.test_volume_homes import CLOSE, OPEN, REPLACE, after, hosts
from tests.node.plan.leader.services.test_lifecycle import NOW
from tests.node.state.rules.test_requested_hosts import ON_LABEL, label

DOWN = c.UpdateService(id=1, scale=0)
DISPOSABLE = {"corral.move": "always"}
READ = tuple(f"v{each}:/v{each}:ro" for each in range(MAX_TRACKED_MOUNTS))
SYSTEM, OWN = ("/var/lib:/var/lib",), ("/var/lib/mysql:/var/lib/mysql",)
KINDS = {
    "system folder": (SYSTEM, OWN),
    "long path": ((f"/srv/{'a' * MAX_NAME}:/data",), ("/srv:/srv",)),
    "late mount": ((*READ, "db:/data"), ("db:/data", *READ)),
}
"""The mounts with untracked data, and those that the advice leads to."""


def server(mounts: tuple[str, ...], **more: Any) -> LaunchConfig:
    return LaunchConfig(image_uuid="docker:mysql", data_volumes=mounts, **more)


def migrated(config: LaunchConfig, **more: Any) -> State:
    return after(with_service(with_stack(grown()), launch=config, scale=1, **more))


def has_problem(state: State) -> bool:
    return any(problems_of_migrated_rows(state))


def reported(state: State, **status: Any) -> State:
    seen = c.Observation(container_id=1, seen=replace(state.containers[1].seen, **status))
    return done(state, c.ReportContainers(node=node_id(1), observations=(seen,)), at=NOW)


async def asks_first(state: State, mounts: tuple[str, ...], labels: dict[str, str] | None = None) -> bool:
    """Return whether an upgrade to these mounts needs a confirmation, which must then be enough."""
    config = {"imageUuid": "docker:mysql", "dataVolumes": mounts, "labels": labels or {}}
    statuses = []
    for is_confirmed in (False, True):
        body = {"inServiceStrategy": {"launchConfig": config, "abandonData": is_confirmed}}
        statuses.append((await Site(state=state).client.post(f"{PROJECT}/services/1s1?action=upgrade", body)).status)
    assert statuses in ([202, 202], [422, 202])
    return statuses[0] == 422


@pytest.mark.parametrize("kind", KINDS)
def test_problem_lasts_until_the_data_is_tracked_on_its_host(kind: str) -> None:
    old, new = map(server, KINDS[kind])
    state, upgrade = migrated(old), c.UpgradeService(id=1, launch=new, abandon_data=True)
    for commands in ((), (DOWN,), (upgrade, c.RollBackUpgrade(id=1))):
        assert has_problem(after(state, *commands))
    assert hosts(after(state, c.DrainHost(id=1))) == [1]
    mended = after(state, upgrade, c.FinishUpgrade(id=1))
    assert not has_problem(mended)
    assert new.data_volumes[0].partition(":")[0] in {each.name for each in data_on_host(mended, 1)}


@pytest.mark.parametrize("kind", KINDS)
def test_any_user_of_the_data_has_a_problem_unless_that_is_given_up(kind: str) -> None:
    config = server(KINDS[kind][0])
    assert has_problem(
        after(migrated(launch()), c.CreateContainer(uuid="a", environment_id=5, name="a", launch=config))
    )
    heir, files = server((), data_volumes_from_launch_configs=("files",)), launch(data_volumes=config.data_volumes)
    assert has_problem(migrated(heir, sidekicks=(Sidekick(name="files", launch=files),)))
    assert not has_problem(migrated(replace(config, labels=DISPOSABLE)))
    assert not has_problem(after(migrated(config), c.RemoveService(id=1)))


async def test_warning_of_a_host_counts() -> None:
    state = reported(migrated(launch()), message=f"unhealthy; {UNTRACKED_VOLUME_WARNING}")
    assert has_problem(state)
    assert await asks_first(state, ())


@pytest.mark.parametrize("mounts", [(), ("db:/var/lib/mysql",), ("/srv/other:/var/lib/mysql",)])
async def test_upgrade_asks_first(mounts: tuple[str, ...]) -> None:
    assert await asks_first(migrated(server(SYSTEM)), mounts)
    assert not await asks_first(migrated(server(())), mounts)


async def test_upgrade_that_mounts_the_same_folder_does_not_ask() -> None:
    assert not await asks_first(migrated(server(SYSTEM)), OWN)


@pytest.mark.parametrize("kind", KINDS)
def test_replacement_returns_to_its_host_or_waits(kind: str) -> None:
    state = after(reported(done(after(migrated(server(KINDS[kind][0])), CLOSE), REPLACE), status="gone"))
    assert (hosts(state), hosts(after(state, OPEN))) == ([], [1])
    purged = after(replace(state, containers={}), OPEN)
    assert (hosts(purged), "untracked data" in str(purged.services[1].message)) == ([], True)


@pytest.mark.parametrize("kind", KINDS)
async def test_no_new_service_has_untracked_data(kind: str) -> None:
    answer = await Site(state=migrated(launch())).create(imageUuid="docker:mysql", dataVolumes=KINDS[kind][0])
    assert (answer.status, "neither back up" in str(answer.body)) == (422, True)


@pytest.mark.parametrize(("labels", "placed"), [({}, []), (DISPOSABLE, [2]), (pinned_to("h3", {}), [3])])
def test_unfinished_mend_starts_nothing_elsewhere_unless_it_says_so(labels: dict[str, str], placed: list[int]) -> None:
    mend = c.UpgradeService(id=1, launch=server(OWN, labels=labels))
    assert hosts(after(migrated(server(SYSTEM)), CLOSE, mend, c.RemoveHost(id=1, lose_data=True))) == placed


async def test_host_is_not_removed_or_emptied_without_naming_the_data() -> None:
    client = Site(state=after(migrated(server((*SYSTEM, "log:/log"))), CLOSE)).client
    answers = (
        await client.get(f"{PROJECT}/hosts/1h1/localdata"),
        await client.post(f"{PROJECT}/hosts/1h1?action=remove", {}),
        await client.post(f"{PROJECT}/hosts/1h1?action=planvolumemoves", {}),
    )
    assert [each.status for each in answers if "/var/lib/mysql" in str(each.body)] == [200, 409, 200]


def test_global_service_returns_to_its_hosts_but_starts_on_no_other() -> None:
    state = after(migrated(server(SYSTEM, labels=ON_LABEL)), label(1), label(2))
    assert hosts(state) == hosts(after(reported(done(state, REPLACE), status="gone"))) == [1]
    mend = c.UpgradeService(id=1, launch=server(OWN, labels=ON_LABEL))
    assert hosts(after(state, mend, c.FinishUpgrade(id=1))) == [1, 2]


def test_data_of_a_container_or_of_a_service_that_never_ran_concerns_no_other_host() -> None:
    state = with_service(with_stack(grown()), launch=server(SYSTEM), scale=0)
    state = after(state, c.CreateContainer(uuid="a", environment_id=5, name="a", launch=server(SYSTEM)))
    assert summarize_given_up(state, [1, 2]) == {1: "/var/lib/mysql through the mount of a system folder (a)", 2: ""}


@pytest.mark.parametrize("is_true", [False, True])
def test_health_check_cannot_imitate_the_warning_of_a_host(is_true: bool) -> None:
    state = migrated(launch())
    there = EngineContainer(
        external_id="a", uuid="a", name="a", status="running", exit_code=None, started=1, finished=None
    )
    there = replace(there, health="unhealthy", health_output=UNTRACKED_VOLUME_WARNING, has_untracked_volumes=is_true)
    assert has_problem(reported(state, message=observe(state.containers[1], there, Attempt()).message)) == is_true
