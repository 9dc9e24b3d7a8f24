"""A node that lags catches up with the leader before it refuses a key, and strangers cannot make it ask often."""

import trio
from trio.testing import MockClock

from node.api.calls.catching_up import MIN_READ_INTERVAL, CatchUp
from node.api.sockets.socket_routes import SocketRoute
from node.auth.keys import new_api_key
from node.commands import CreateApiKey
from node.http.server.messages import Request, Response
from tests.clients.wire import basic
from tests.fakes.replica import FakeReplica
from tests.node.api.client import Client


def lagging() -> Client:
    """Return a client with a key that its node learns of only by catching up."""
    replica = FakeReplica()
    key = new_api_key(replica.rng)

    async def catch_up(timeout: float) -> None:
        await trio.lowlevel.checkpoint()
        replica.apply(CreateApiKey(uuid="k", environment_id=5, public=key.access, secret_hash=key.stored))

    async def serve(*given: object) -> None:
        await trio.lowlevel.checkpoint()

    sockets = {"subscribe": SocketRoute(serve)}
    return Client(replica, key=(key.access, key.secret), linearizable_read=catch_up, sockets=sockets)


async def test_key_that_was_just_made_elsewhere_works(autojump_clock: MockClock) -> None:
    assert (await lagging().get("/v1/projects/1a5")).status == 200


async def test_key_that_was_just_made_elsewhere_opens_a_websocket(autojump_clock: MockClock) -> None:
    client = lagging()
    assert client.key is not None
    headers = (("host", "h1:8080"), ("authorization", basic(*client.key)))
    assert not isinstance(await client.api.upgrade(Request("GET", "/v1/subscribe", "", headers)), Response)


async def test_wrong_keys_share_few_questions_to_the_leader(autojump_clock: MockClock) -> None:
    replica, asked = FakeReplica(), list[float]()

    async def catch_up(timeout: float) -> None:
        asked.append(trio.current_time())
        await trio.lowlevel.checkpoint()

    client = Client(replica, linearizable_read=catch_up)
    assert ((await client.get("/v1")).status, asked) == (401, []), "no credentials, no question"
    client.key = ("NO", "key")

    async def guess() -> None:
        for _ in range(5):
            assert (await client.get("/v1")).status == 401

    async with trio.open_nursery() as nursery:
        for _ in range(50):
            nursery.start_soon(guess)
    assert 5 <= len(asked) <= (asked[-1] - asked[0]) / MIN_READ_INTERVAL + 1.01


async def test_question_from_before_a_request_does_not_count_for_it(autojump_clock: MockClock) -> None:
    asked = list[float]()

    async def read(timeout: float) -> None:
        asked.append(timeout)
        await trio.sleep(0.5)

    catch_up = CatchUp(read)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(catch_up.wait)
        await trio.sleep(0.25)
        for _ in range(3):
            nursery.start_soon(catch_up.wait)
    assert len(asked) == 2


async def test_wrong_key_is_refused_also_if_the_leader_is_silent(autojump_clock: MockClock) -> None:
    client = Client(FakeReplica(), key=("NO", "key"), linearizable_read=lambda timeout: trio.sleep_forever())
    assert (await client.get("/v1")).status == 401
