"""The keepers of several hosts against a model of Swarm: stories, random faults, and planted bugs."""

import inspect
from contextlib import suppress
from pathlib import Path
from types import ModuleType

import msgspec
import pytest
from msgspec.structs import replace
from trio.testing import MockClock

from node.capabilities.orchestrators.swarm import membership, nodes
from node.capabilities.orchestrators.swarm.docker_api import DockerSwarm
from node.capabilities.orchestrators.swarm.membership import choose_data_port, choose_pool, status_of
from node.capabilities.orchestrators.swarm.model import HOST_LABEL, AskStanding, SwarmNode
from node.commands import (
    ClaimSwarm,
    CreateEnvironment,
    DrainHost,
    RecordSwarm,
    RemoveHost,
    SetHostState,
    UpdateEnvironment,
    UpdateHost,
)
from node.engine.memory import MemoryEngine
from node.model import DEFAULT_ENVIRONMENT_ID, RefusedError
from node.ports import EngineError, OrchestratorError
from tests.fakes.states import admit, grown, node_id
from tests.fakes.swarm import SwarmWorld
from tests.node.api.client import Client
from tests.tiers import variants


async def formed(folder: Path, hosts: int) -> SwarmWorld:
    world = SwarmWorld(folder, hosts)
    await world.run(150)
    return world


def message(world: SwarmWorld, number: int) -> str:
    return status_of(world.replica.state.hosts[number]).message


def remove(world: SwarmWorld, number: int) -> None:
    world.replica.apply(SetHostState(id=number, state="inactive"))
    world.replica.apply(RemoveHost(id=number, lose_data=True))


@pytest.mark.parametrize(("hosts", "managers"), [(1, 1), (2, 1), (3, 3), (6, 3), (7, 5)])
async def test_hosts_form_one_swarm_with_an_odd_number_of_managers(tmp_path: Path, hosts: int, managers: int) -> None:
    world = await formed(tmp_path, hosts)
    assert (world.founded, len(world.managers)) == (1, managers)
    assert {status_of(each).phase for each in world.hosts} == {"ready"}
    assert [each.id for each in world.hosts if status_of(each).serves_api] == world.managers
    written = [*map(msgspec.json.encode, world.replica.submitted), *(f.read_bytes() for f in tmp_path.glob("*/*"))]
    assert not any(b"token-" in each for each in written)


async def test_crash_between_founding_and_the_record_founds_no_second_swarm(tmp_path: Path) -> None:
    world = SwarmWorld(tmp_path, 3)
    world.crashes = 1.0
    await world.run(150)
    assert (world.founded, len(world.managers)) == (1, 3)


async def test_founder_that_dies_before_the_record_is_replaced_and_gives_its_swarm_up(tmp_path: Path) -> None:
    world = SwarmWorld(tmp_path, 2)
    await world.step(1)
    await world.step(1)
    world.power(1, False)
    await world.run(30)
    world.power(1, True)
    await world.run(30)
    assert (world.founded, world.managers, world.node(1).role) == (2, [2], "worker")


async def test_state_lets_nobody_but_a_person_give_a_swarm_up(tmp_path: Path) -> None:
    world = await formed(tmp_path, 2)
    chosen_at, (founder,) = world.environment.chosen_at, world.managers
    for command in (
        ClaimSwarm(node=node_id(3 - founder), chosen_at=chosen_at, epoch=0),
        ClaimSwarm(node=node_id(3 - founder), chosen_at=chosen_at, epoch=1),
        RecordSwarm(node=node_id(founder), chosen_at=chosen_at, epoch=1, swarm_id="another"),
        RecordSwarm(node=node_id(3 - founder), chosen_at=chosen_at, epoch=1, swarm_id=world.recorded),
    ):
        with pytest.raises(RefusedError):
            world.replica.apply(command)
    world.replica.apply(UpdateEnvironment(id=DEFAULT_ENVIRONMENT_ID, orchestration="cattle"))
    assert world.environment.swarm is None


async def test_dead_manager_is_replaced_after_the_grace_and_returns_as_a_worker(tmp_path: Path) -> None:
    world = await formed(tmp_path, 4)
    before = world.managers
    world.power(before[0], False)
    await world.run(50)
    assert world.managers == before
    await world.run(80)
    assert world.managers == sorted({1, 2, 3, 4} - {before[0]})
    world.power(before[0], True)
    await world.run(60)
    assert (world.node(before[0]).role, world.dockers[before[0]].is_manager) == ("worker", False)
    assert {status_of(each).phase for each in world.hosts} == {"ready"}


async def test_dead_manager_stays_one_without_a_host_to_replace_it(tmp_path: Path) -> None:
    world = await formed(tmp_path, 3)
    world.power(2, False)
    await world.run(200)
    assert world.managers == [1, 2, 3]


@pytest.mark.parametrize("hosts", [3, 4])
async def test_three_managers_stay_while_one_is_drained_and_rebooted(tmp_path: Path, hosts: int) -> None:
    world = await formed(tmp_path, hosts)
    world.replica.apply(DrainHost(id=(drained := world.managers[0])))
    for is_on in (True, False, True):
        world.power(drained, is_on)
        await world.run(100)
        assert (len(world.managers), drained in world.managers) == (3, hosts == 3)


async def test_host_that_cannot_be_a_manager_is_not_tried_again_and_again(tmp_path: Path) -> None:
    world = await formed(tmp_path, 2)
    world.add()
    world.dockers[3].is_walled = True
    await world.run(200)
    before = world.dockers[3].node_id
    await world.run(300)
    assert (len(world.managers), world.dockers[3].node_id, world.node(3).role) == (1, before, "worker")


async def test_only_manager_with_a_new_address_serves_on_and_promotes_nobody(tmp_path: Path) -> None:
    world = await formed(tmp_path, 1)
    state = world.replica.state
    world.replica.restore(replace(state, hosts={1: replace(state.hosts[1], address="192.0.2.99")}))
    world.dockers[1].address = "192.0.2.99"
    world.add()
    world.add()
    await world.run(100)
    assert (world.managers, world.dockers[1].advertised) == ([1], "192.0.2.99")
    assert "old address, 192.0.2.1:2377" in message(world, 1)


async def test_managers_spread_over_zones(tmp_path: Path) -> None:
    world = await formed(tmp_path, 5)
    rest = sorted({1, 2, 3, 4, 5} - {*world.managers})
    for number in world.dockers:
        world.replica.apply(UpdateHost(id=number, labels={"zone": str(number) if number in rest else "a"}))
    await world.run(100)
    assert len(world.managers) == 3
    assert {*rest} < {*world.managers}


async def test_labels_and_availability_follow_the_host_and_labels_of_people_stay(tmp_path: Path) -> None:
    world = await formed(tmp_path, 2)
    (first,) = world.managers
    await world.dockers[first].update_node(replace(world.node(first), labels={"mine": "1"}))
    world.replica.apply(UpdateHost(id=first, labels={"disk": "ssd", "old": "1"}))
    world.replica.apply(SetHostState(id=first, state="inactive"))
    await world.run(60)
    assert (world.node(first).availability, world.managers) == ("pause", [3 - first])
    world.replica.apply(UpdateHost(id=first, labels={"disk": "hdd"}))
    world.replica.apply(DrainHost(id=first))
    await world.run(10)
    shown = {name: value for name, value in world.node(first).labels.items() if not name.startswith("io.corral.")}
    assert (world.node(first).availability, shown) == ("drain", {"mine": "1", "disk": "hdd"})


async def test_removed_host_goes_with_the_tokens_that_it_knew_and_a_stranger_stays(tmp_path: Path) -> None:
    world = await formed(tmp_path, 3)
    group = world.group
    assert group is not None
    group.nodes["stranger"], token = SwarmNode(id="stranger"), group.token
    world.strangers.add("stranger")
    remove(world, 3)
    await world.run(120)
    assert group.nodes.keys() == {"stranger", world.dockers[1].node_id, world.dockers[2].node_id}
    assert (len(world.managers), group.token != token) == (1, True)
    await world.keepers[3].remove()
    assert (world.dockers[3].group, world.dockers[3].bridge) == (None, False)


@pytest.mark.parametrize("hosts", [3, 4, 7])
@pytest.mark.parametrize("manager", range(3))
@pytest.mark.parametrize("delay", [0, 5, 10])
async def test_majority_survives_whenever_a_removed_manager_leaves(
    tmp_path: Path, hosts: int, manager: int, delay: int
) -> None:
    world = await formed(tmp_path, hosts)
    remove(world, removed := world.managers[manager])
    await world.run(delay)
    await world.keepers[removed].remove()
    await world.run(150)
    check_settled(world)


async def test_swarm_of_others_is_neither_used_nor_left(tmp_path: Path) -> None:
    world = SwarmWorld(tmp_path, 2)
    await world.dockers[1].found("192.0.2.1", "", "", 0)
    await world.run(60)
    await world.keepers[1].remove()
    assert "docker swarm leave" in message(world, 1)
    assert (world.managers, world.dockers[1].bridge) == ([2], True)


async def test_no_attempt_to_leave_succeeds_while_a_task_runs(tmp_path: Path, autojump_clock: MockClock) -> None:
    world = await formed(tmp_path, 2)
    [worker] = world.dockers.keys() - world.managers
    world.dockers[worker].has_stuck_task = True
    for _ in range(2):
        with pytest.raises(EngineError, match="tasks of the swarm do not stop"):
            await world.keepers[worker].remove()
        await world.run(10)
        assert "tasks of the swarm do not stop" in message(world, worker)
    world.dockers[worker].has_stuck_task = False
    await world.keepers[worker].remove()
    assert not world.dockers[worker].bridge


async def test_host_with_a_new_data_folder_knows_its_swarm_again(tmp_path: Path) -> None:
    world = await formed(tmp_path, 2)
    before = [each.node_id for each in world.dockers.values()]
    for number in world.dockers:
        (tmp_path / str(number) / "swarm.json").unlink()
        world.restart(number)
    await world.run(20)
    assert [(status_of(each).phase, status_of(each).swarm_node) for each in world.hosts] == [
        ("ready", each) for each in before
    ]


async def test_only_hosts_of_the_environment_get_a_token(tmp_path: Path) -> None:
    world = await formed(tmp_path, 1)
    other = world.replica.apply(CreateEnvironment(uuid="other", name="other")).id
    world.replica.apply(admit(2, other))
    hosts, asked = world.replica.state.hosts, msgspec.json.encode(AskStanding(1))
    assert b"token-" in await world.keepers[1].answer(hosts[1], asked)
    for asker, payload in ((hosts[2], asked), (hosts[1], b"\xff"), (hosts[1], msgspec.json.encode(AskStanding(2)))):
        with pytest.raises(OrchestratorError):
            await world.keepers[1].answer(asker, payload)


async def test_nothing_changes_with_a_stale_state(tmp_path: Path) -> None:
    world = await formed(tmp_path, 4)
    before = world.managers
    world.power(before[0], False)
    world.add()
    world.replica.leaderless_since = 1
    await world.run(200)
    assert (world.managers, world.dockers[5].group) == (before, None)


async def test_live_restore_and_autolock_are_named(tmp_path: Path) -> None:
    world = await formed(tmp_path, 1)
    world.add()
    world.dockers[1].is_locked = world.dockers[2].has_live_restore = True
    await world.run(10)
    assert "docker swarm unlock" in message(world, 1)
    assert "live-restore" in message(world, 2)
    with pytest.raises(RefusedError, match="locked"):
        await world.recover()


async def test_recovery_keeps_the_swarm_and_a_returning_majority_gives_way(tmp_path: Path) -> None:
    world = await formed(tmp_path, 4)
    (*lost, survivor), before = world.managers, world.recorded
    with pytest.raises(RefusedError, match="have their majority"):
        await world.recover()
    for number in lost:
        world.power(number, False)
    await world.run(100)
    assert all("node swarm recover" in message(world, each.id) for each in world.hosts if each.up)
    assert not await world.recover()
    await world.run(30)
    assert (world.managers, world.recorded) == ([survivor], before)
    assert [each.id for each in world.hosts if status_of(each).is_control] == [survivor]
    for number in lost:
        world.power(number, True)
    await world.run(150)
    check_settled(world)
    assert world.founded == 1


async def test_without_a_manager_only_a_person_gets_a_new_swarm(tmp_path: Path) -> None:
    world = await formed(tmp_path, 2)
    (lost,), before = world.managers, world.recorded
    world.power(lost, False)
    await world.run(200)
    assert world.founded == 1
    assert await world.recover()
    await world.run(30)
    world.power(lost, True)
    await world.run(30)
    check_settled(world)
    assert world.recorded != before


async def test_api_recovers_only_as_planned(tmp_path: Path, autojump_clock: MockClock) -> None:
    world = await formed(tmp_path, 2)
    (lost,), client = world.managers, Client(world.replica, is_local=True)
    client.api.callers.node = replace(client.api.callers.node, orchestrator=world)
    plan_url, url = (f"/v1/projects/1a5?action={name}" for name in ("planswarmrecovery", "recoverswarm"))
    assert (await client.post(plan_url)).status == 409
    world.power(lost, False)
    plan = (await client.post(plan_url)).body
    assert (plan["hostId"], plan["empty"], plan["silent"]) == (f"1h{3 - lost}", True, [f"h{lost}"])
    assert (await client.post(url, {"hostId": plan["hostId"]})).status == 409
    assert world.recorded
    assert (await client.post(url, {"hostId": plan["hostId"], "empty": True})).status == 202
    assert not world.recorded


async def test_engine_in_memory_is_named(autojump_clock: MockClock) -> None:
    with pytest.raises(EngineError, match="--engine memory"):
        await DockerSwarm(MemoryEngine(lambda: 0).connect).local()


def test_port_and_pool_avoid_what_hosts_and_the_overlay_use() -> None:
    hosts = [replace(grown(1).hosts[1], overlay_port=4790, address="10.201.3.4")]
    assert (choose_data_port(hosts), choose_pool("10.200.0.0/16", hosts)) == (4791, "10.202.0.0/16")
    assert choose_pool("10.0.0.0/8", hosts) == "172.30.0.0/16"


def check_settled(world: SwarmWorld) -> None:
    group = world.group
    assert group is not None, "no swarm with a majority"
    assert all(world.dockers[each.id].group is group for each in world.hosts), "more than one swarm"
    assert {status_of(each).phase for each in world.hosts} == {"ready"}
    listed = sorted(each.labels[HOST_LABEL] for each in group.nodes.values() if each.labels)
    assert listed == sorted(each.uuid for each in world.hosts)
    active, managers = {each.id for each in world.hosts if each.state == "active"}, {*world.managers}
    most = 1 if len(world.hosts) < 3 else 3 if len(world.hosts) < 7 else 5
    assert len(managers) == min(most, (len(active | managers) - 1) | 1)
    assert managers <= active or active <= managers, "an inactive host manages, and an active one does not"


async def live_through_faults(folder: Path, seed: int) -> None:
    world = SwarmWorld(folder, 1 + seed % 7, seed)
    world.crashes, rng = 0.2, world.rng
    for _ in range(12):
        host, fault = rng.choice(world.hosts), rng.choice(("power", "power", "state", "add", "remove", "recover"))
        if fault == "power":
            world.power(host.id, not host.up)
        elif fault == "state":
            world.replica.apply(SetHostState(id=host.id, state="inactive" if host.state == "active" else "active"))
        elif fault == "add":
            world.add()
        elif fault == "remove" and len(world.hosts) > 1 and (host.id not in world.managers or len(world.managers) > 2):
            remove(world, host.id)
        elif fault == "recover":
            with suppress(RefusedError):
                await world.recover()
        await world.run(rng.choice((5, 5, 20, 90)))
    for host in world.hosts:
        if not host.up:
            world.power(host.id, True)
    await world.run(100)
    with suppress(RefusedError):
        await world.recover()
    await world.run(300)
    check_settled(world)


@pytest.mark.parametrize("seed", variants(list(range(10)), list(range(10, 200))))
async def test_majority_is_never_endangered_and_one_swarm_remains(tmp_path: Path, seed: int) -> None:
    await live_through_faults(tmp_path, seed)


@pytest.mark.parametrize(
    ("module", "function", "right", "wrong"),
    [
        (nodes, "next_role", "if extra and not extra[0].is_reachable:", "if False:"),
        (nodes, "next_role", "2 * reachable > len(voters) + 1", "True"),
        (membership, "next_move", "note.is_manager and record.founder != me.node", "False"),
        (membership, "next_move", "if not record.is_formed:", "if False:"),
    ],
)
async def test_planted_bug_is_found(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, module: ModuleType, function: str, right: str, wrong: str
) -> None:
    source, planted = inspect.getsource(getattr(module, function)), dict(vars(module))
    assert right in source
    exec(source.replace(right, wrong), planted)
    monkeypatch.setattr(module, function, planted[function])

    async def try_seeds() -> None:
        for seed in range(100):
            await live_through_faults(tmp_path / str(seed), seed)

    with pytest.raises(AssertionError):
        await try_seeds()
