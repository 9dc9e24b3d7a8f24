"""Nothing with untracked data reaches feature level 5, and the upgrade that mends it loses nothing unasked."""

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.monitoring.plan.problems.services import problems_of_untracked_data
from node.model import LaunchConfig, Sidekick, State
from node.plan.host.agent import observe
from node.plan.host.agent_steps import Attempt
from node.ports import EngineContainer
from node.state.host_removal import MAX_NAMED, summarize_given_up
from node.state.recovery import recovered_state
from node.state.resources.slot_volumes import MAX_ANONYMOUS, UNTRACKED_VOLUME_WARNING
from node.state.resources.volumes import MAX_NAME, MAX_TRACKED_MOUNTS, data_on_host
from node.state.rules.affinity import GLOBAL_LABEL, pinned_to
from protocol.ids import Index
from tests.fakes.states import done, grown, launch, node_id, with_service, with_stack
from tests.node.api.test_existing_volumes import PROJECT, Site
from tests.node.plan.leader.placement.test_volume_homes import CLOSE, OPEN, REPLACE, after, hosts
from tests.node.plan.leader.services.test_lifecycle import NOW
from tests.node.plan.leader.test_features import heard, level_commands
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


def older(config: LaunchConfig, **more: Any) -> State:
    return after(with_service(with_stack(grown(feature_level=4)), launch=config, scale=1, **more))


def is_held(state: State) -> bool:
    """Return whether the level waits, which the problem list must then explain."""
    waits = not level_commands(state, heard(5, 5, 5))
    assert any(problems_of_untracked_data(state)) == waits
    return waits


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
def test_level_waits_until_the_data_is_tracked_on_its_host(kind: str) -> None:
    old, new = map(server, KINDS[kind])
    state, upgrade = older(old), c.UpgradeService(id=1, launch=new, abandon_data=True)
    for commands in ((), (DOWN,), (upgrade,), (upgrade, c.RollBackUpgrade(id=1))):
        assert is_held(after(state, *commands))
    assert hosts(after(state, c.DrainHost(id=1))) == [1]
    mended = after(state, upgrade, c.FinishUpgrade(id=1))
    assert not is_held(mended)
    assert new.data_volumes[0].partition(":")[0] in {each.name for each in data_on_host(mended, 1)}


@pytest.mark.parametrize("kind", KINDS)
def test_level_waits_for_any_user_of_the_data_unless_that_is_given_up(kind: str) -> None:
    config = server(KINDS[kind][0])
    assert is_held(after(older(launch()), c.CreateContainer(uuid="a", environment_id=5, name="a", launch=config)))
    heir, files = server((), data_volumes_from_launch_configs=("files",)), launch(data_volumes=config.data_volumes)
    assert is_held(older(heir, sidekicks=(Sidekick(name="files", launch=replace(files, labels=DISPOSABLE)),)))
    assert not is_held(older(replace(config, labels=DISPOSABLE)))
    assert not is_held(after(older(config), c.RemoveService(id=1)))


@pytest.mark.parametrize("count", [MAX_ANONYMOUS - 1, MAX_ANONYMOUS + 1])
@pytest.mark.parametrize("scale", [0, 1])
async def test_full_list_of_anonymous_volumes_may_have_been_cut(count: int, scale: int) -> None:
    state = reported(older(launch()), anonymous_volumes={f"/v{each}": f"volume{each}" for each in range(count)})
    state = after(state, replace(DOWN, scale=scale))
    assert is_held(state) == await asks_first(state, ()) == (count > MAX_ANONYMOUS)
    named = c.UpgradeService(id=1, launch=launch(data_volumes=("named:/v0",)), abandon_data=True)
    assert not is_held(after(state, named, c.FinishUpgrade(id=1)))


async def test_warning_of_a_host_counts_at_any_level() -> None:
    state = reported(older(launch()), message=f"unhealthy; {UNTRACKED_VOLUME_WARNING}")
    assert is_held(state)
    assert any(problems_of_untracked_data(replace(state, feature_level=5)))
    assert await asks_first(replace(state, feature_level=5), ())


async def test_upgrade_asks_unless_it_keeps_the_folder_and_the_host() -> None:
    state = older(server(SYSTEM))
    assert not await asks_first(state, OWN)
    assert not await asks_first(state, SYSTEM, DISPOSABLE)
    assert await asks_first(state, ())
    assert await asks_first(state, ("db:/var/lib/mysql",))
    assert await asks_first(state, OWN, {GLOBAL_LABEL: "true"})
    assert await asks_first(state, OWN, pinned_to("h2", {}))
    assert await asks_first(done(state, DOWN), OWN)
    assert await asks_first(after(state, replace(DOWN, scale=2)), OWN, {"corral.volumes": "per-host"})
    for stop in (DOWN, CLOSE, c.DeactivateService(id=1)):
        assert await asks_first(after(state, stop), OWN)


@pytest.mark.parametrize("kind", KINDS)
def test_replacement_returns_to_its_host_or_waits(kind: str) -> None:
    state = after(reported(done(after(older(server(KINDS[kind][0])), CLOSE), REPLACE), status="gone"))
    assert (hosts(state), hosts(after(state, OPEN))) == ([], [1])
    purged = after(replace(state, containers={}), OPEN)
    assert (hosts(purged), "untracked data" in str(purged.services[1].message)) == ([], True)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("requested", [None, 1])
def test_mended_service_stays_although_another_host_has_data_of_that_name(kind: str, requested: int | None) -> None:
    old, new = (server(each, requested_host_id=requested) for each in KINDS[kind])
    state = after(with_service(older(old), "other", scale=1, launch=server(new.data_volumes[:1], valid_host_ids=(2,))))
    state = after(state, c.UpgradeService(id=1, launch=new, abandon_data=True), c.FinishUpgrade(id=1))
    assert (hosts(state), is_held(state)) == ([1, 2], False)


@pytest.mark.parametrize("kind", KINDS)
async def test_no_new_service_can_hold_the_level(kind: str) -> None:
    answer = await Site(state=older(launch())).create(imageUuid="docker:mysql", dataVolumes=KINDS[kind][0])
    assert (answer.status, "neither back up" in str(answer.body)) == (422, True)


@pytest.mark.parametrize(("labels", "placed"), [({}, []), (DISPOSABLE, [2]), (pinned_to("h3", {}), [3])])
def test_unfinished_mend_starts_nothing_elsewhere_unless_it_says_so(labels: dict[str, str], placed: list[int]) -> None:
    mend = c.UpgradeService(id=1, launch=server(OWN, labels=labels))
    assert hosts(after(older(server(SYSTEM)), CLOSE, mend, c.RemoveHost(id=1, lose_data=True))) == placed


@pytest.mark.parametrize("scale", [0, 1])
async def test_host_is_not_removed_rescued_or_emptied_without_naming_the_data(scale: int) -> None:
    client = Site(state=after(older(server((*SYSTEM, "log:/log"))), replace(DOWN, scale=scale), CLOSE)).client
    rescue = {"operation": "restore", "hostId": "1h2", "deadHostId": "1h1", "volumes": ["log"]}
    answers = (
        await client.get(f"{PROJECT}/hosts/1h1/localdata"),
        await client.post(f"{PROJECT}/hosts/1h1?action=remove", {}),
        await client.post(f"{PROJECT}/volumetasks", rescue),
        await client.post(f"{PROJECT}/hosts/1h1?action=planvolumemoves", {}),
    )
    assert [each.status for each in answers if "/var/lib/mysql" in str(each.body)] == [200, 409, 409, 200]


def test_global_service_returns_to_its_hosts_but_starts_on_no_other() -> None:
    state = after(older(server(SYSTEM, labels=ON_LABEL)), label(1), label(2))
    assert hosts(state) == hosts(after(reported(done(state, REPLACE), status="gone"))) == [1]
    mend = c.UpgradeService(id=1, launch=server(OWN, labels=ON_LABEL))
    assert hosts(after(state, mend, c.FinishUpgrade(id=1))) == [1, 2]


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("host", [1, 2])
async def test_any_host_may_have_what_earlier_containers_have_left(kind: str, host: int) -> None:
    state = replace(after(older(server(KINDS[kind][0])), DOWN, replace(CLOSE, id=host)), containers={})
    client, path = Site(state=state).client, f"{PROJECT}/hosts/1h{host}?action=remove"
    assert "shop/web" in str((await client.post(path, {})).body)
    assert (await client.post(f"{path}&loseData=true", {})).status == 202
    recovered = recovered_state(state, node_id(3), Index(99), [node_id(host)], NOW, Random(1))
    assert recovered.hosts[host].is_placeholder
    assert "if it has run there" in summarize_given_up(recovered, [host])[host]


def test_data_of_a_container_or_of_a_service_that_never_ran_concerns_no_other_host() -> None:
    state = with_service(with_stack(grown(feature_level=4)), launch=server(SYSTEM), scale=0)
    state = after(state, c.CreateContainer(uuid="a", environment_id=5, name="a", launch=server(SYSTEM)))
    assert summarize_given_up(state, [1, 2]) == {1: "/var/lib/mysql through the mount of a system folder (a)", 2: ""}


@pytest.mark.parametrize("is_true", [False, True])
def test_health_check_cannot_imitate_the_warning_of_a_host(is_true: bool) -> None:
    state = older(launch())
    there = EngineContainer(
        external_id="a", uuid="a", name="a", status="running", exit_code=None, started=1, finished=None
    )
    there = replace(there, health="unhealthy", health_output=UNTRACKED_VOLUME_WARNING, has_untracked_volumes=is_true)
    assert is_held(reported(state, message=observe(state.containers[1], there, Attempt()).message)) == is_true


def test_guesses_about_a_host_leave_room_for_its_tracked_data() -> None:
    state = older(launch(data_volumes=("db:/data",)))
    for number in range(MAX_NAMED):
        state = after(with_service(state, f"old{number}", launch=server(SYSTEM), scale=1))
    assert "db (shop/web)" in summarize_given_up(state, [1])[1]
