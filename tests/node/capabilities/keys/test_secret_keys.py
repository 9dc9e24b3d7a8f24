"""Key distribution on a running host, and image pulls with sealed passwords."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random

import msgspec
import pytest
import trio
from trio.testing import MockClock

from node.capabilities.images.puller import ImagePuller
from node.capabilities.keys.secret_keys import TURN, KeyDistributor, command_steps
from node.commands import (
    AdmitHost,
    CreateContainer,
    CreateEnvironment,
    CreatePullTask,
    CreateRegistry,
    CreateRegistryCredential,
    PlaceContainer,
    Placement,
    SingleCommand,
    UpdateRegistryCredential,
)
from node.consensus.driver import Consensus
from node.engine.memory import PRIVATE_REGISTRY, MemoryEngine
from node.host.agent import Agent, execute_action
from node.model import DEFAULT_ENVIRONMENT_ID, Container, ContainerStatus, EnvironmentKey, SealedSecret, State
from node.model.sealing import seal_secret
from node.model.secret_purposes import password_purpose
from node.plan.host.agent_steps import Pull
from node.plan.host.logins import SealedLogin
from node.plan.host.secret_keys import AnyKeyTask
from node.runtime.supervisor import Supervisor
from node.state.secrets import keys_of
from node.steps import Steps
from protocol.seal import new_private_key, public_of
from tests.fakes.consensus import ME, leading_alone, now_ms
from tests.fakes.states import admit, launch
from tests.node.host.test_agent import until

DEV = DEFAULT_ENVIRONMENT_ID
SEAL_PRIVATE = new_private_key(b"\5" * 32)
RNG = Random(5)


def admitted(number: int, private: bytes) -> AdmitHost:
    return msgspec.structs.replace(admit(number), seal_key=public_of(private))


@asynccontextmanager
async def guarded(*others: AdmitHost) -> AsyncIterator[Consensus]:
    """Host h1 with its key distributor, beside hosts that do nothing."""
    async with leading_alone() as consensus, trio.open_nursery() as nursery:
        for command in (*others, admitted(1, SEAL_PRIVATE)):
            await consensus.submit(command)
        key_distributor = KeyDistributor(ME, SEAL_PRIVATE, consensus, RNG)
        consensus.listen(lambda state, changes: key_distributor.wakeup.set())
        await nursery.start(key_distributor.run)
        yield consensus
        nursery.cancel_scope.cancel()


def key_in_use(consensus: Consensus) -> EnvironmentKey:
    return keys_of(consensus.state, DEV)[-1]


def sealed(consensus: Consensus, password: str) -> SealedSecret:
    return seal_secret(key_in_use(consensus), password, password_purpose(PRIVATE_REGISTRY), RNG)


async def test_environment_has_a_key_right_after_it_has_a_host(autojump_clock: MockClock) -> None:
    async with guarded() as consensus:
        await until(lambda: bool(keys_of(consensus.state, DEV)), seconds=1)


async def test_host_gives_a_newcomer_the_key_at_once(autojump_clock: MockClock) -> None:
    async with guarded() as consensus:
        await until(lambda: bool(keys_of(consensus.state, DEV)), seconds=1)
        newcomer = admitted(2, new_private_key(b"\6" * 32))
        await consensus.submit(newcomer)
        await until(lambda: newcomer.seal_key.hex() in key_in_use(consensus).copies, seconds=1)


async def test_host_does_what_another_has_not_done_in_its_turn(autojump_clock: MockClock) -> None:
    idle = [admitted(number, new_private_key(bytes([number]) * 32)) for number in (2, 3)]
    async with guarded(*idle) as consensus:
        await consensus.submit(msgspec.structs.replace(admitted(1, SEAL_PRIVATE)))
        started = trio.current_time()
        await until(lambda: bool(keys_of(consensus.state, DEV)), seconds=3 * TURN)
        assert key_in_use(consensus).copies.keys() == {host.seal_name for host in consensus.state.hosts.values()}
        assert trio.current_time() - started < 3 * TURN


async def test_environment_whose_key_cannot_be_made_holds_up_no_other(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail_for_the_first(
        state: State, duty: AnyKeyTask, seal_private: bytes, rng: Random
    ) -> Steps[SingleCommand | None]:
        if duty.environment_id == DEV:
            raise KeyError("odd")
        return command_steps(state, duty, seal_private, rng)

    monkeypatch.setattr("node.capabilities.keys.secret_keys.command_steps", fail_for_the_first)
    async with leading_alone() as consensus, trio.open_nursery() as nursery:
        other = (await consensus.submit(CreateEnvironment(uuid="other", name="other"))).id
        key_distributor = KeyDistributor(ME, SEAL_PRIVATE, consensus, RNG)
        await consensus.submit(admitted(1, SEAL_PRIVATE))
        await nursery.start(Supervisor().run, "secret keys", key_distributor.run)
        await until(lambda: bool(keys_of(consensus.state, other)))
        assert not keys_of(consensus.state, DEV)
        nursery.cancel_scope.cancel()


def the_container(consensus: Consensus) -> Container:
    (row,) = consensus.state.containers.values()
    return row


async def test_image_is_pulled_with_the_password_and_soon_after_a_wrong_one_is_corrected(
    autojump_clock: MockClock,
) -> None:
    async with guarded() as consensus, trio.open_nursery() as nursery:
        ready = trio.Event()
        ready.set()
        engine = MemoryEngine(now_ms, images=set())
        agent = Agent(ME, consensus, engine, ready=ready, now_ms=now_ms, seal_private=SEAL_PRIVATE)
        consensus.listen(lambda state, changes: agent.wakeup.set())
        await nursery.start(agent.run)
        await until(lambda: bool(keys_of(consensus.state, DEV)))
        registry = await consensus.submit(CreateRegistry(uuid="r", environment_id=DEV, address=PRIVATE_REGISTRY))
        wrong = CreateRegistryCredential(
            uuid="l", registry_id=registry.id, username="ann", secret=sealed(consensus, "wrong")
        )
        login = await consensus.submit(wrong)
        image = launch(image_uuid=f"docker:{PRIVATE_REGISTRY}/web", network_mode="none")
        made = await consensus.submit(CreateContainer(uuid="c", environment_id=DEV, name="web", launch=image))
        host_id = next(host.id for host in consensus.state.hosts.values() if host.node == ME)
        placement = Placement(host_id=host_id, address=None)
        await consensus.submit(PlaceContainer(id=made.id, placement=placement, why="test"))
        await trio.sleep(300)  # The next attempt is a minute away.
        seen: ContainerStatus = the_container(consensus).seen
        assert seen.status == "error"
        assert seen.message is not None
        assert "does not give it to ann" in seen.message
        assert "wrong" not in seen.message
        await consensus.submit(UpdateRegistryCredential(id=login.id, secret=sealed(consensus, "nna")))
        await until(lambda: the_container(consensus).seen.status == "running", seconds=2)
        nursery.cancel_scope.cancel()


async def test_wrong_password_keeps_no_public_image_away_and_is_told_until_it_is_corrected(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    async with guarded() as consensus, trio.open_nursery() as nursery:
        ready = trio.Event()
        ready.set()
        engine = MemoryEngine(now_ms, images=set(), pullable={"quay.io/web"})
        agent = Agent(ME, consensus, engine, ready=ready, now_ms=now_ms, seal_private=SEAL_PRIVATE)
        consensus.listen(lambda state, changes: agent.wakeup.set())
        await nursery.start(agent.run)
        await until(lambda: bool(keys_of(consensus.state, DEV)))
        registry = await consensus.submit(CreateRegistry(uuid="r", environment_id=DEV, address="quay.io"))
        secret = sealed(consensus, "wrong")
        wrong = CreateRegistryCredential(uuid="l", registry_id=registry.id, username="ann", secret=secret)
        login = await consensus.submit(wrong)
        image = launch(image_uuid="docker:quay.io/web", network_mode="none")
        made = await consensus.submit(CreateContainer(uuid="c", environment_id=DEV, name="web", launch=image))
        host_id = next(host.id for host in consensus.state.hosts.values() if host.node == ME)
        placement = Placement(host_id=host_id, address=None)
        await consensus.submit(PlaceContainer(id=made.id, placement=placement, why="test"))
        await until(lambda: the_container(consensus).seen.status == "running", seconds=2)
        assert "`node registry add quay.io --username ann`" in str(the_container(consensus).seen.message)
        assert "quay.io/web was pulled without a login" in caplog.text
        await consensus.submit(UpdateRegistryCredential(id=login.id, secret=sealed(consensus, "nna")))
        await until(lambda: the_container(consensus).seen.message is None, seconds=2)
        nursery.cancel_scope.cancel()


async def test_image_that_is_pulled_ahead_of_need_is_pulled_with_the_password_too(autojump_clock: MockClock) -> None:
    async with guarded() as consensus, trio.open_nursery() as nursery:
        image_puller = ImagePuller(ME, consensus, MemoryEngine(now_ms, images=set()), seal_private=SEAL_PRIVATE)
        consensus.listen(lambda state, changes: image_puller.wakeup.set())
        await nursery.start(image_puller.run)
        await until(lambda: bool(keys_of(consensus.state, DEV)))
        registry = await consensus.submit(CreateRegistry(uuid="r", environment_id=DEV, address=PRIVATE_REGISTRY))
        secret = sealed(consensus, "nna")
        login = CreateRegistryCredential(uuid="l", registry_id=registry.id, username="ann", secret=secret)
        await consensus.submit(login)
        command = CreatePullTask(uuid="p", environment_id=DEV, image=f"{PRIVATE_REGISTRY}/web")
        task = (await consensus.submit(command)).id
        await until(lambda: consensus.state.pull_tasks[task].finished is not None)
        assert [pull.status for pull in consensus.state.pull_tasks[task].hosts] == ["done"]
        nursery.cancel_scope.cancel()


async def test_public_image_is_pulled_though_the_password_for_its_registry_is_gone() -> None:
    engine = MemoryEngine(now_ms, images=set(), pullable={"quay.io/web"})
    login = SealedLogin(1, "quay.io", "ann", None, None)
    await execute_action(engine, Pull(key="c", image="quay.io/web", why="test", login=login))
    assert await engine.has_image("quay.io/web")
