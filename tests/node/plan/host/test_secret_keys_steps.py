"""Looking after environments' keys never blocks the event loop: every account can create environments."""

from random import Random

import pytest
from msgspec.structs import replace

from node.capabilities.keys.secret_keys import command_steps
from node.model import Environment, EnvironmentKey, RegistryCredential, SealedSecret, State
from node.plan.host.secret_keys import MakeKey, Reseal, ShareKey, secrets_steps
from protocol.seal import new_private_key, public_of
from tests.fakes.crowds import HOSTS, STEP, crowd, timed
from tests.fakes.states import node_id

pytestmark = pytest.mark.tier(4)

ENVIRONMENTS = 1000
ME = node_id(1)
PRIVATE = new_private_key(bytes([1]) * 32)


def many_environments(*, guards: int) -> State:
    """All hosts are of one environment; some of them hold the CA's key."""
    state = crowd()
    made = {
        number: Environment(id=number, uuid=f"e{number}", created=1, name=f"e{number}")
        for number in range(7, 7 + ENVIRONMENTS)
    }
    hosts = {
        each: replace(host, seal_key=public_of(new_private_key(each.to_bytes(32, "big"))))
        for each, host in state.hosts.items()
    }
    held = {node_id(number): b"ca" for number in range(1, guards + 1)}
    return replace(state, hosts=hosts, environments=state.environments | made, sealed_ca_keys=held)


def with_keys(state: State, per_environment: int) -> State:
    """Host 1 has all keys, and a login is sealed to each."""
    keys = [
        EnvironmentKey(
            id=number,
            uuid=f"k{number}",
            created=1,
            environment_id=environment_id,
            public=bytes(32),
            copies={state.hosts[1].seal_name: b"copy"},
        )
        for number, environment_id in enumerate(sorted([*state.environments] * per_environment), 1)
    ]
    logins = (
        RegistryCredential(
            id=key.id,
            uuid=f"l{key.id}",
            created=1,
            environment_id=key.environment_id,
            registry_id=1,
            secret=SealedSecret(key.id, b"box"),
        )
        for key in keys
    )
    return replace(
        state, environment_keys={key.id: key for key in keys}, registry_credentials={row.id: row for row in logins}
    )


def test_no_step_is_long_when_a_thousand_environments_have_no_key_yet() -> None:
    for guards in (3, 0):
        duties, longest = timed(secrets_steps(many_environments(guards=guards), ME))
        print(f"longest step with {guards} that hold the CA's key: {longest:.4f} s")
        assert [type(duty) for duty in duties] == [MakeKey] * (ENVIRONMENTS + 1)
        assert longest < STEP


def test_no_step_is_long_when_a_thousand_environments_have_old_keys() -> None:
    duties, longest = timed(secrets_steps(with_keys(many_environments(guards=3), 5), ME))
    print(f"longest step {longest:.4f} s")
    assert {type(duty) for duty in duties} == {ShareKey, Reseal}
    assert longest < STEP


def test_no_step_is_long_when_a_key_is_drawn_for_a_thousand_hosts() -> None:
    state = many_environments(guards=3)
    duty = timed(secrets_steps(state, ME))[0][0]
    assert isinstance(duty, MakeKey)
    assert len(duty.hosts) == HOSTS
    command, longest = timed(command_steps(state, duty, PRIVATE, Random(1)))
    print(f"longest step {longest:.4f} s")
    assert command is not None
    assert longest < STEP
