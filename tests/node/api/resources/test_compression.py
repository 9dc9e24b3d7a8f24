"""Which answers are compressed, and that other tasks run meanwhile."""

import gzip
from dataclasses import replace

import pytest
import trio

from node.api.resources.compression import MAX_WAITING, Compressor, accepts_gzip
from node.http.server.errors import JSON
from node.http.server.messages import Request, Response
from tests.fakes.replica import FakeReplica
from tests.fakes.steps import LONGEST, StepClock
from tests.node.api.client import Client, make_service, make_stack

INSIDE = "/v1/projects/1a5/services"
GZIP = {"Accept-Encoding": "gzip, deflate"}


@pytest.fixture
async def client() -> Client:
    client = Client(FakeReplica(open_access=True))
    stack = await make_stack(client)
    for number in range(5):
        await make_service(client, stack, f"web{number}")
    return client


async def encoding_of(client: Client, target: str, method: str = "GET", body: bytes = b"") -> str | None:
    return dict((await client.raw(method, target, body, GZIP)).headers).get("Content-Encoding")


async def test_large_list_is_the_same_compressed_and_much_smaller(client: Client) -> None:
    plain = await client.raw("GET", INSIDE)
    packed = await client.raw("GET", INSIDE, headers=GZIP)
    assert gzip.decompress(packed.body) == plain.body
    assert len(packed.body) < len(plain.body) / 4
    assert set(packed.headers) == {*plain.headers, ("Content-Encoding", "gzip")}
    assert ("Vary", "Accept-Encoding") in plain.headers


@pytest.mark.parametrize(
    "query", ["", "?limit=-1", "?limit=3&marker=m1", "?fields=name,links,actions,launchConfig,uuid"]
)
async def test_reads_without_free_text_are_compressed(client: Client, query: str) -> None:
    assert await encoding_of(client, INSIDE + query) == "gzip"


@pytest.mark.parametrize(
    "target",
    [
        f"{INSIDE}?name_like=%25",
        f"{INSIDE}?limit=%22secret%22:%22a",
        f"{INSIDE}?anything=%22secret%22:%22a",
        f"{INSIDE}?limit=1234567",
        "/v1/services",
        f"{INSIDE}?limit=1&fields=name",
    ],
)
async def test_what_a_stranger_may_have_chosen_and_what_is_small_is_not_compressed(client: Client, target: str) -> None:
    assert await encoding_of(client, target) is None


async def test_answers_to_changes_are_not_compressed(client: Client) -> None:
    body = b'{"description":"%s"}' % (b"a" * 1000)
    assert await encoding_of(client, "/v1/projects/1a5/services/1s1", "PUT", body) is None


@pytest.mark.parametrize(
    ("header", "accepted"),
    [
        ("gzip", True),
        ("br, GZIP;q=0.5", True),
        ("gzip; q=0", False),
        ("gzip;q=0.000, br", False),
        ("identity", False),
        ("xgzip", False),
        ("", False),
    ],
)
def test_accept_encoding_is_read_with_its_weights(header: str, accepted: bool) -> None:
    assert accepts_gzip(header) is accepted


@pytest.mark.tier(4)
async def test_other_tasks_run_while_the_largest_answers_are_compressed(client: Client) -> None:
    request = Request("GET", INSIDE, headers=(("accept-encoding", "gzip"),), is_local=True)
    call = replace(client.api.callers.scoped(request, client.api.callers.caller(request, {}), "1a5", {}))
    answer = Response(200, bytes(range(256)) * 100_000, (("Content-Type", JSON),))
    compressor, clock, packed = Compressor(), StepClock(), list[Response]()

    async def compress() -> None:
        packed.append(await compressor.compress(request, call, (), answer))

    trio.lowlevel.add_instrument(clock)
    with clock.measuring("compress") as took:
        async with trio.open_nursery() as nursery:
            for _ in range(MAX_WAITING + 3):
                nursery.start_soon(compress)
    trio.lowlevel.remove_instrument(clock)
    assert took() < LONGEST
    sizes = sorted(len(each.body) for each in packed)
    assert sizes[0] < sizes[-1] / 10, "some are compressed, those beyond the queue are not"
    assert sizes.count(len(answer.body)) == 2
