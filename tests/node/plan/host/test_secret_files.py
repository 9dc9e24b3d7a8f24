"""A host writes the secrets of a container before each start, and never to a disk."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from node.commands import CreateContainer, UpdateSecret
from node.engine.memory import MemoryEngine
from node.engine.secret_folder import SecretFolder
from node.host.agent import execute_action
from node.model import SealedSecret, State
from node.plan.host.agent import plan_host
from node.plan.host.agent_steps import AgentMemory, Start, counts_toward_limit
from node.ports import EngineError, SecretFiles
from node.state.texts.cipher import TextCipher
from tests.fakes.service_world import ServiceWorld
from tests.fakes.states import done
from tests.node.capabilities.keys.test_join_secrets import private_of
from tests.node.plan.leader.services.test_rotation import LAUNCH, sealed, with_secret


def placed(host: int = 1, policy: str | None = None) -> State:
    launch = replace(LAUNCH, requested_host_id=host, restart_policy=policy)
    world = ServiceWorld(done(with_secret(), CreateContainer(uuid="one", environment_id=5, name="one", launch=launch)))
    world.step()
    return world.state


async def act(state: State, engine: MemoryEngine, host: int = 1) -> list[str]:
    plan = plan_host(state, host, await engine.list_containers(), AgentMemory(), 1, state_is_current=True)
    for action in plan.actions:
        await execute_action(engine, action, private_of(host))
    return [type(action).__name__ for action in plan.actions]


async def test_stand_alone_container_restarts_once_with_a_new_value() -> None:
    old, engine = placed(), MemoryEngine(lambda: 1)
    new = done(old, UpdateSecret(id=1, secret=sealed(old, b"two")))
    assert [await act(state, engine) for state in (old, old, new, new, old)] == [["Create"], [], ["Restart"], [], []]
    assert engine.secrets["one"].files == ((LAUNCH.secrets[0], b"two"),)
    assert "two" not in repr(engine.secrets)


async def test_container_keeps_running_if_the_new_value_cannot_be_opened() -> None:
    state, engine = placed(), MemoryEngine(lambda: 1)
    await act(state, engine)
    with pytest.raises(EngineError, match="node secret update db"):
        await act(done(state, UpdateSecret(id=1, secret=SealedSecret(1, b"garbage"))), engine)
    assert [one.status for one in await engine.list_containers()] == ["running"]


async def test_no_container_gets_a_variable_that_is_still_sealed() -> None:
    state, engine = placed(), MemoryEngine(lambda: 1)
    (row,) = state.containers.values()
    launch = replace(row.launch, environment={"PASSWORD": TextCipher([bytes(32)]).seal(5, "one")})
    with pytest.raises(EngineError, match="no key for the variable PASSWORD"):
        await act(replace(state, containers={row.id: replace(row, launch=launch)}), engine)
    assert not await engine.list_containers()


async def test_host_without_the_key_says_what_it_waits_for() -> None:
    with pytest.raises(EngineError, match="another host gives it the key"):
        await act(placed(3), MemoryEngine(lambda: 1), 3)


@pytest.mark.parametrize(
    ("policy", "code", "starts"),
    [("always", 0, True), (None, 1, False), ("on-failure:3", 1, True), ("on-failure", 0, False)],
)
async def test_restart_policy_holds_after_a_reboot(policy: str | None, code: int, starts: bool) -> None:
    state, engine = placed(policy=policy), MemoryEngine(lambda: 1)
    await act(state, engine)
    rebooted = replace((await engine.list_containers())[0], status="exited", exit_code=code, secrets_version=0)
    plan = plan_host(state, 1, (rebooted,), AgentMemory(), 1, state_is_current=True)
    assert [type(action) for action in plan.actions] == [Start] * starts


@pytest.mark.parametrize(("kind", "counts"), [("file", True), ("project-folder", False)])
def test_start_with_project_files_holds_up_no_other_step(kind: str, counts: bool) -> None:
    launch = replace(LAUNCH, requested_host_id=1, secrets=(replace(LAUNCH.secrets[0], kind=kind),))
    world = ServiceWorld(done(with_secret(), CreateContainer(uuid="one", environment_id=5, name="one", launch=launch)))
    world.step()
    [action] = plan_host(world.state, 1, (), AgentMemory(), 1, state_is_current=True).actions
    assert counts_toward_limit(action) == counts


def test_secrets_are_written_only_to_a_tmpfs() -> None:
    with pytest.raises(EngineError, match="never written to a disk"):
        SecretFolder(Path("/proc/secrets")).write("one", SecretFiles((), 1))
