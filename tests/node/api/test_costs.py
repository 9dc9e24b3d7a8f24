"""What a caller may send costs the event loop little: the largest texts that the API takes, as bad as they can be."""

import time
from collections.abc import Callable
from functools import partial

import pytest

from node.api.resources.inputs import MAX_TEXT
from node.api.resources.listing import MAX_FILTERS, MAX_VALUE, is_like
from node.api.resources.parse import method_of, parse_body, parse_params, parse_path
from node.http.server.errors import ApiError
from node.http.server.messages import HttpLimits, Request
from tests.fakes.replica import FakeReplica
from tests.fakes.steps import processor_time
from tests.node.api.client import Client, make_service, make_stack

MOST = 0.4
"""Seconds of processor time: four times what a step may take, for slow machines; what is not linear takes longer."""
BODY, HEAD = HttpLimits().body_bytes, HttpLimits().head_bytes
FORM = (("content-type", "application/x-www-form-urlencoded"),)


def filled(begin: str, piece: str, end: str = "") -> bytes:
    """Return the largest body that has only this in it."""
    return (begin + piece * ((BODY - len(begin) - len(end)) // len(piece)) + end).encode()


def cost_of(run: Callable[[], object]) -> float:
    began = time.process_time()
    try:
        run()
    except ApiError:
        pass
    return time.process_time() - began


BODIES = {
    "escaped quotes": filled('{"code":"', '\\"'),
    "escaped quotes, ended": filled('{"code":"', '\\"', '"}'),
    "backslashes": filled('{"code":"', "\\"),
    "only backslashes": filled("", "\\"),
    "quotes": filled("", '"'),
    "quotes and backslashes": filled("", '"\\'),
    "short strings": filled('{"a":[', '"a",', '""]}'),
    "strings that are no JSON": filled("", 'ab"'),
    "brackets": filled("", "["),
    "nested at the bound": filled('{"a":[', "[" * 30 + "]" * 30 + ",", "[]]}"),
    "empty lists": filled('{"a":[', "[],", "[]]}"),
    "fractions": filled('{"a":[', "1.11111111111111111111e-300,", "1]}"),
    "long numbers": filled('{"a":[', "9" * 4000 + ",", "1]}"),
    "one number": filled('{"a":', "9", "}"),
    "escapes": filled('{"a":"', "\\u00e9", '"}'),
}


@pytest.mark.tier(4)
@pytest.mark.parametrize("name", BODIES)
def test_json_of_any_kind_is_read_or_refused_at_once(name: str) -> None:
    assert cost_of(lambda: parse_body(Request("POST", "/v1/token", body=BODIES[name]), [])) < MOST


@pytest.mark.tier(4)
@pytest.mark.parametrize("piece", ["%41", "%zz", "%41é", "+", "a=", "=", "&", ";"])
def test_form_of_any_kind_is_read_or_refused_at_once(piece: str) -> None:
    request = Request("POST", "/v1/token", headers=FORM, body=filled("a=", piece))
    assert cost_of(lambda: method_of(request, [])) < MOST
    assert cost_of(lambda: parse_body(request, [])) < MOST


@pytest.mark.tier(4)
@pytest.mark.parametrize("piece", ["%41", "%zz", "/", "/a", "%2f", ".", "v1"])
def test_target_of_any_kind_is_read_or_refused_at_once(piece: str) -> None:
    target = "/v1/" + piece * (HEAD // len(piece))
    assert cost_of(lambda: parse_path(target)) < MOST
    assert cost_of(lambda: parse_params(target)) < MOST


@pytest.mark.tier(4)
@pytest.mark.parametrize("piece", ["a", "a_", "%a", "%a_", "_", "%_", "ab", "a%b_"])
@pytest.mark.parametrize("text", ["a", "ab", "aab"])
def test_text_of_any_length_is_compared_with_any_pattern_at_once(text: str, piece: str) -> None:
    """A name of 65,000 characters took 20 s."""
    have = text * (MAX_TEXT // len(text))
    for end in ("%", "x%", "_x%"):
        pattern = "%" + piece * ((MAX_VALUE - 4) // len(piece)) + end
        assert cost_of(partial(is_like, have, pattern)) < MOST


async def test_filters_are_bounded_in_number_and_length() -> None:
    client = Client(FakeReplica(open_access=True))
    many = "&".join(["name_like=a"] * (MAX_FILTERS + 1))
    assert (await client.get(f"/v1/services?{many}")).body["code"] == "MaxLimitExceeded"
    long = "a" * (MAX_VALUE + 1)
    assert (await client.get(f"/v1/services?name_like={long}")).body["code"] == "MaxLengthExceeded"


async def test_what_lists_are_filtered_by_is_bounded_when_it_is_written() -> None:
    client = Client(FakeReplica(open_access=True))
    stack = await make_stack(client, "one")
    for launch in ({"imageUuid": "docker:" + "a" * 600}, {"imageUuid": "docker:a", "labels": {"a" * 2000: "b"}}):
        body = {"name": "web", "environmentId": stack["id"], "launchConfig": launch}
        refused = await client.post("/v1/services", body)
        assert refused.body["code"] == "MaxLengthExceeded"


@pytest.mark.tier(4)
async def test_include_that_is_given_many_times_is_followed_once() -> None:
    """In any case of letters: the rows behind it were rendered for each of them."""
    client = Client(FakeReplica(open_access=True))
    stack = await make_stack(client, "one")
    for number in range(50):
        await make_service(client, stack, f"web{number}")
    names = [f"{'SERVICES'[:count]}{'services'[count:]}" for count in range(9)]
    query = "&".join(f"include={name}" for name in names * 20)
    with processor_time() as once:
        (row,) = (await client.get("/v1/environments?include=services")).data
    with processor_time() as often:
        (same,) = (await client.get(f"/v1/environments?{query}")).data
    assert len(row["services"]) == 50
    assert same["services"] == row["services"]
    assert often() < 5 * once() + 0.05
