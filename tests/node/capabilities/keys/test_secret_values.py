"""A host puts the values of secrets into its containers and into metadata, and nowhere else."""

from random import Random

import pytest
from msgspec.structs import replace

from node.capabilities.keys.secret_values import expand_metadata
from node.engine.memory import MemoryEngine
from node.host.agent import execute_action
from node.model import EnvironmentKey, Secret, SecretMount, State
from node.model.sealing import seal_key_to, seal_secret
from node.model.secret_purposes import file_purpose
from node.plan.host.agent_steps import Create
from node.plan.host.secret_files import HostSecrets
from node.ports import ContainerSpec, EngineError
from node.state.rules.secret_references import MAX_EXPANDED_CHARS
from protocol.seal import public_of
from tests.fakes.metadata import serving
from tests.fakes.sealed import PRIVATE
from tests.fakes.states import launch
from tests.node.capabilities.metadata.test_server import DB, WEB, shop

DB_PASSWORD, OTHER = "${secret:db}", "${secret:other}"
CANARY = 'can"ary ${secret:db}'


def with_secrets(**values: bytes) -> State:
    state, rng = shop(), Random(1)
    host = state.hosts[1]
    common = {"uuid": "u", "created": 0, "environment_id": host.environment_id}
    copies = {host.seal_name: seal_key_to(public_of(PRIVATE), PRIVATE, rng)}
    key = EnvironmentKey(id=1, public=public_of(PRIVATE), copies=copies, **common)  # type: ignore[arg-type]
    rows = {
        id_: Secret(id=id_, name=name, secret=seal_secret(key, value, file_purpose("u"), rng), **common)  # type: ignore[arg-type]
        for id_, (name, value) in enumerate(values.items(), 1)
    }
    return replace(state, environment_keys={1: key}, secrets=rows)


def creation(value: bytes, content: bytes = b"\xff ${secret:db}") -> Create:
    state = with_secrets(db=value, other=b"no", conf=content)
    config = launch(
        environment={"A": f"{DB_PASSWORD} {OTHER}"},
        command=(DB_PASSWORD,),
        labels={"a": DB_PASSWORD},
        secrets=(SecretMount("conf", "/conf"),),
        secret_references=("db",),
    )
    sealed = HostSecrets(state, state.hosts[1]).files_for(replace(state.containers[1], launch=config))
    return Create(key="u", spec=ContainerSpec(name="a", launch=config), secrets=sealed, starts=False, why="")


class QuotingEngine(MemoryEngine):
    """Fails as Docker does for a command that is no program."""

    given: ContainerSpec

    async def create(self, spec: ContainerSpec) -> str:
        self.given = spec
        program = "".join(spec.launch.command or ()).replace('"', '\\"')
        raise EngineError("failed", f'exec: "{program}": executable file not found')


async def test_engine_gets_the_listed_values_and_its_errors_lose_them() -> None:
    engine = QuotingEngine(lambda: 0)
    with pytest.raises(EngineError) as caught:
        await execute_action(engine, creation(CANARY.encode()), PRIVATE)
    given = engine.given.launch
    assert (given.environment, given.command, given.labels) == ({"A": f"{CANARY} {OTHER}"}, (CANARY,), {"a": CANARY})
    assert engine.secrets["u"].files[0][1] == b"\xff " + CANARY.encode()
    assert str(caught.value) == f'exec: "{DB_PASSWORD}": executable file not found'


@pytest.mark.parametrize(
    ("value", "why"),
    [(b"\xff", "no UTF-8 text"), (b"a\0", "no UTF-8 text"), (b"a" * (MAX_EXPANDED_CHARS // 3 + 1), "more than 1 MiB")],
    ids=lambda each: str(each)[:9],
)
async def test_value_that_fits_no_text_is_an_error(value: bytes, why: str) -> None:
    with pytest.raises(EngineError, match=why):
        await execute_action(MemoryEngine(lambda: 0), creation(value), PRIVATE)


async def test_metadata_has_the_value_only_for_containers_of_the_same_stack() -> None:
    state = with_secrets(db=b"canary", other=b"no")
    web = state.services[1]
    web = replace(web, metadata={"a": f"{DB_PASSWORD} {OTHER}"}, launch=replace(web.launch, secret_references=("db",)))
    stacks = state.stacks | {2: replace(state.stacks[1], id=2, name="next")}
    containers = state.containers | {2: replace(state.containers[2], stack_id=2)}
    state = replace(state, services=state.services | {1: web}, stacks=stacks, containers=containers)
    async with serving(state) as host:
        assert await host.text(WEB, "/latest/self/service/metadata/a") == f"canary {OTHER}"
        assert await host.text(DB, "/latest/services/s1/metadata/a") == f"{DB_PASSWORD} {OTHER}"


def test_metadata_that_refers_to_too_much_opens_nothing() -> None:
    state = with_secrets(**{name: b"a" * (MAX_EXPANDED_CHARS // 3 + 1) for name in "abc"})
    metadata = {name: f"${{secret:{name}}}" for name in "abc"}
    web = replace(state.services[1], metadata=metadata, launch=launch(secret_references=("a", "b", "c")))
    with pytest.raises(EngineError, match="over 1 MiB"):
        expand_metadata(web, state, state.hosts[1], seal_private=PRIVATE[::-1])
