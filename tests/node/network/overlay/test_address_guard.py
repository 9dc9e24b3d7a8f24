"""When the bridge's rules are loaded, and when a container may start without them."""

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node.commands import UpdateStack
from node.engine.memory import MemoryEngine
from node.host.agent import execute_action
from node.plan.host.agent_steps import Create, Restart, Start
from node.ports import ContainerSpec, EngineError
from tests.fakes.metadata import BridgeInMemory, MetadataHost, serving
from tests.fakes.replica import FakeReplica
from tests.fakes.states import carried_out, launch
from tests.node.capabilities.metadata.test_server import shop

ISOLATE = UpdateStack(id=1, is_isolated=True)
SPEC = ContainerSpec(name="web", launch=launch(labels={"io.rancher.container.uuid": "container-1"}))


async def start(engine: MemoryEngine) -> str:
    await engine.pull(SPEC.launch.image, None)
    await engine.start(made := await engine.create(SPEC))
    return made


async def test_port_of_a_running_container_is_bound_or_reported(autojump_clock: MockClock) -> None:
    async with serving(carried_out(shop())) as host:
        await start(host.engine)
        host.guard.note(replace(each, overlay_mac="02:01") for each in await host.engine.list_containers())
        for host.bridge.macs, bound, alarms in (([], [], 1), (["02:01"], ["10.42.1.2"], 0)):
            await trio.sleep(40)
            assert host.bridge.rules
            assert (list(host.bridge.rules.ports), len(host.guard.part.alarms())) == (bound, alarms)


async def test_start_waits_for_the_rules_of_the_latest_state(autojump_clock: MockClock) -> None:
    async with serving(shop()) as host:
        await trio.sleep(1)
        host.replica.apply(ISOLATE)
        await host.guard.prepare_start()
        assert host.bridge.rules
        assert "10.42.1.2" in host.bridge.rules.isolation.isolated


async def test_without_rules_containers_start_only_while_no_stack_is_isolated(autojump_clock: MockClock) -> None:
    async with serving(shop(), BridgeInMemory(error=OSError("no such family"))) as host:
        await host.guard.prepare_start()
        made = await start(host.engine)
        host.replica.apply(ISOLATE)
        steps = [kind(key="", why="", external_id=made) for kind in (Restart, Start)]
        for step in (*steps, Create(key="", why="", spec=replace(SPEC, name="new"))):
            with pytest.raises(EngineError, match="no such family"):
                await execute_action(host.engine, step, before_start=host.guard.prepare_start)
        assert [each.status for each in await host.engine.list_containers()] == ["exited"]


async def test_rules_of_an_earlier_daemon_stay_until_the_state_is_current(autojump_clock: MockClock) -> None:
    async with serving(shop()) as earlier:
        earlier.replica.apply(ISOLATE)
        await trio.sleep(1)
    host, rules = MetadataHost(FakeReplica(shop()), earlier.bridge), earlier.bridge.rules
    host.guard.is_current = lambda: trio.current_time() > 100
    async with trio.open_nursery() as nursery:
        await nursery.start(host.guard.run)
        for is_kept in (True, False):
            await trio.sleep(90)
            assert await host.guard.cover("10.42.1.2")
            await trio.sleep(1)
            assert (host.bridge.rules == rules) is is_kept
        nursery.cancel_scope.cancel()
