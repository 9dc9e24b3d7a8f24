"""Typed calls to hosts that answer, fail, send garbage or stay silent."""

import pytest
import trio
from trio.testing import MockClock

from node.peers.rpc import TEXT, LinkDownError, PeerCaller, RequestFailedError, Rpc, RpcError, fan_out, msgpack_codec
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.states import grown, node_id

SILENT, GARBLED, FAILING, GOOD, ALSO_GOOD = range(1, 6)
HOSTS = list(grown(5).hosts.values())
GREET = Rpc(Kind.USAGE, TEXT, msgpack_codec(str), timeout=2.0, errors=(LookupError,))


class Network:
    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        [number] = (host.id for host in HOSTS if host.node == node)

        async def greet(caller: PeerCaller, greeting: str) -> str:
            if number == FAILING:
                raise LookupError("nobody is here")
            return f"{greeting} {number}"

        if number == SILENT:
            await trio.sleep(timeout)
            raise LinkDownError("no answer")
        return b"\xc1" if number == GARBLED else await GREET.serve(greet)[kind](PeerCaller(node, ""), payload)


@pytest.mark.parametrize(
    ("number", "error", "text"),
    [
        (SILENT, LinkDownError, "no answer"),
        (GARBLED, RpcError, "cannot be read"),
        (FAILING, RequestFailedError, "nobody"),
    ],
)
async def test_each_failure_is_an_rpc_error(
    autojump_clock: MockClock, number: int, error: type[RpcError], text: str
) -> None:
    with pytest.raises(error, match=text):
        await GREET.call(Network(), node_id(number), "hi")


async def test_gather_returns_the_usable_replies(autojump_clock: MockClock) -> None:
    assert await GREET.gather(Network(), HOSTS, "hi") == {GOOD: "hi 4", ALSO_GOOD: "hi 5"}


async def test_first_skips_failures_and_replies_that_are_not_accepted(autojump_clock: MockClock) -> None:
    assert await GREET.first(Network(), HOSTS, "hi") == "hi 4"
    assert await GREET.first(Network(), HOSTS, "hi", lambda reply: "5" in reply) == "hi 5"
    assert await GREET.first(Network(), HOSTS[:FAILING], "hi") is None


async def test_fan_out_has_one_deadline_also_for_calls_that_wait_their_turn(autojump_clock: MockClock) -> None:
    results, failures = await fan_out(HOSTS, lambda _: trio.sleep(2), timeout=3, concurrency=2)
    assert (len(results), list(failures.values())) == (2, ["no answer within 3 s"] * 3)


@pytest.mark.parametrize("payload", [b"", b"\xc1", b"\xa1\xff", b"\x91" * 100_000], ids=len)
def test_each_malformed_payload_is_a_decode_error(payload: bytes) -> None:
    with pytest.raises(DecodeError):
        msgpack_codec(object).decode(payload)
