"""Join tokens can be read again: by hosts with the environment's key, and through them by all others."""

from random import Random

import msgspec
import pytest
import trio
from trio.testing import MockClock

from node.capabilities.keys.join_secrets import REPLY_TIMEOUT, JoinSecrets
from node.commands import AddEnvironmentKey, CreateToken, RemoveHost, SetTokenState
from node.model import EnvironmentKey, JoinToken, State
from node.model.sealing import copy_key, generate_key_pair, seal_secret
from node.model.secret_purposes import token_purpose
from node.peers.rpc import LinkDownError, PeerCaller
from protocol.ids import NodeId
from protocol.messages import Kind
from protocol.seal import new_private_key, public_of
from protocol.tokens import token_secret_hash
from tests.fakes.states import admit, done, grown, node_id

SECRET = "s" * 32
HOLDERS = (1, 2)
"""The hosts of the token's environment."""


def private_of(number: int) -> bytes:
    return new_private_key(bytes([number]) * 32)


def make_state() -> State:
    """Three hosts, of which two have the key of an environment with one join token."""
    state, rng = grown(0), Random(1)
    for number in (1, 2, 3):
        state = done(state, msgspec.structs.replace(admit(number), seal_key=public_of(private_of(number))))
    private, public = generate_key_pair(rng)
    copies = {name: box for each in HOLDERS for name, box in copy_key(private, state.hosts[each], rng).items()}
    state = done(state, AddEnvironmentKey(uuid="k", environment_id=5, after=0, public=public, copies=copies))
    return done(state, token(state.environment_keys[1]))


def token(key: EnvironmentKey, secret: str = SECRET) -> CreateToken:
    sealed = seal_secret(key, secret, token_purpose("abcdefgh"), Random(2))
    hashed = token_secret_hash(SECRET)
    return CreateToken(uuid="t", environment_id=5, token_id="abcdefgh", secret_hash=hashed, secret=sealed)


class Hosts:
    """The hosts of a state, each with its own keys; requests go from one to another."""

    def __init__(self, state: State) -> None:
        self.state = state
        self.asked: list[NodeId] = []
        self.gone: set[NodeId] = set()
        self.silent: set[NodeId] = set()
        self.reply: bytes | None = None
        self.each = {node_id(n): JoinSecrets(node_id(n), private_of(n), lambda: self.state, self) for n in (1, 2, 3)}

    @property
    def token(self) -> JoinToken:
        return self.state.tokens[1]

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        assert kind is Kind.JOIN_SECRET
        self.asked.append(node)
        if node in self.silent:
            await trio.sleep(timeout * 10)
        if node in self.gone:
            raise LinkDownError("gone")
        return (
            self.reply
            if self.reply is not None
            else await self.each[node].part.handlers[Kind.JOIN_SECRET](PeerCaller(node_id(3), "192.0.2.3"), payload)
        )

    async def read(self, number: int) -> str | None:
        """Return what a host can tell its clients."""
        secrets = self.each[node_id(number)]
        await secrets.refresh([self.token])
        return secrets.latest(self.token)


async def test_host_with_the_key_reads_the_token_itself_and_others_ask_it_once() -> None:
    hosts = Hosts(make_state())
    assert hosts.each[node_id(1)].latest(hosts.token) is None
    assert [await hosts.read(number) for number in (1, 2)] == [SECRET, SECRET]
    assert not hosts.asked
    assert [await hosts.read(3), await hosts.read(3)] == [SECRET, SECRET]
    assert hosts.asked == [node_id(1)]


async def test_next_holder_is_asked_when_one_is_gone() -> None:
    hosts = Hosts(make_state())
    hosts.gone = {node_id(1)}
    assert await hosts.read(3) == SECRET
    hosts = Hosts(done(make_state(), RemoveHost(id=1)))
    assert await hosts.read(3) == SECRET
    assert hosts.asked == [node_id(2)]


async def test_client_waits_a_limited_time_for_hosts_that_are_silent(autojump_clock: MockClock) -> None:
    hosts = Hosts(make_state())
    hosts.silent = {node_id(1), node_id(2)}
    started = trio.current_time()
    assert await hosts.read(3) is None
    assert trio.current_time() - started == pytest.approx(REPLY_TIMEOUT)


@pytest.mark.parametrize("reply", [b"another", b"", b"\xff"])
async def test_wrong_answer_is_not_believed(reply: bytes) -> None:
    hosts = Hosts(make_state())
    hosts.reply = reply
    assert await hosts.read(3) is None


async def test_host_answers_nothing_for_unknown_tokens_and_without_the_key() -> None:
    hosts, caller = Hosts(make_state()), PeerCaller(node_id(3), "192.0.2.3")
    assert await hosts.each[node_id(1)].part.handlers[Kind.JOIN_SECRET](caller, b"\xffunknown") == b""
    assert await hosts.each[node_id(3)].part.handlers[Kind.JOIN_SECRET](caller, b"abcdefgh") == b""


async def test_secret_of_a_removed_token_is_dropped_from_the_state() -> None:
    state = done(make_state(), SetTokenState(id=1, state="inactive"))
    assert state.tokens[1].secret is not None
    assert done(state, SetTokenState(id=1, state="removed")).tokens[1].secret is None
