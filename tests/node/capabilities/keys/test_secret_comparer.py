"""Any host can find out whether a secret has a value; the largest secret follows its environment to a new key."""

from random import Random

import pytest

from node.capabilities.keys.secret_comparer import SecretComparer
from node.capabilities.keys.secret_keys import command_for
from node.commands import CreateSecret, RemoveHost, encode_command
from node.consensus.proposals import MAX_PROPOSED_BYTES
from node.model.sealing import seal_secret
from node.model.secret_purposes import file_purpose
from node.peers.rpc import LinkDownError, PeerCaller
from node.plan.host.secret_keys import plan_secrets
from node.state.secrets import MAX_VALUE_BYTES
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.states import done, node_id
from tests.node.capabilities.keys.test_join_secrets import make_state, private_of

VALUE = Random(0).randbytes(MAX_VALUE_BYTES)


class Hosts:
    """Three hosts and two secrets; the third host has no key."""

    def __init__(self) -> None:
        self.state = make_state()
        for name in "ab":
            sealed = seal_secret(self.state.environment_keys[1], VALUE, file_purpose(name), Random(1))
            self.state = done(self.state, CreateSecret(uuid=name, environment_id=5, name=name, secret=sealed))
        self.gone: set[NodeId] = set()
        self.each = {node_id(n): SecretComparer(node_id(n), private_of(n), lambda: self.state, self) for n in (1, 2, 3)}

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        if node in self.gone:
            raise LinkDownError("gone")
        return await self.each[node].part.handlers[Kind.COMPARE_SECRET](PeerCaller(node_id(3), "192.0.2.3"), payload)

    async def compare(self, number: int, value: bytes) -> bool | None:
        return await self.each[node_id(number)].has_value(self.state.secrets[1], value)


async def test_host_without_the_key_asks_those_that_have_it() -> None:
    hosts = Hosts()
    hosts.gone.add(node_id(1))
    assert (await hosts.compare(3, VALUE), await hosts.compare(3, b"")) == (True, False)
    hosts.gone.add(node_id(2))
    assert (await hosts.compare(3, VALUE), await hosts.compare(1, VALUE)) == (None, True)


async def test_garbage_gets_no_answer() -> None:
    with pytest.raises(DecodeError, match="malformed"):
        await (
            Hosts()
            .each[node_id(1)]
            .part.handlers[Kind.COMPARE_SECRET](PeerCaller(node_id(3), "192.0.2.3"), b"\x93\xa1\xff")
        )


async def test_largest_secrets_move_to_a_new_key_in_commands_that_fit_and_keep_their_version() -> None:
    hosts = Hosts()
    hosts.state = done(hosts.state, RemoveHost(id=2))
    while duties := plan_secrets(hosts.state, node_id(1)):
        command = command_for(hosts.state, duties[0], private_of(1), Random(3))
        assert command is not None
        assert len(encode_command(command)) < MAX_PROPOSED_BYTES
        hosts.state = done(hosts.state, command)
    assert list(hosts.state.environment_keys) == [2]
    assert [row.version for row in hosts.state.secrets.values()] == [1, 1]
    assert await hosts.compare(3, VALUE)
