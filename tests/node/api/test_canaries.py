"""Whatever is a secret is in no answer, error, log line or command, in whatever shape it was sent.

Which fields are secrets is read from the definitions; the texts that are looked for are those that were sent.
"""

import logging
from typing import Any

import msgspec
import pytest

from node.api.definitions import BY_ID, DEFINITIONS
from node.api.definitions.definition import Definition, Field
from tests.node.api.trials import Trial, trial
from tests.node.api.world import World

CANARY = "canary-7f3a-sings"


def is_secret(spec: Field) -> bool:
    return spec.type == "password" or (spec.is_once and spec.create)


SECRETIVE = [
    one for one in DEFINITIONS if one.create is not None and any(is_secret(spec) for spec in one.fields.values())
]


def needle(secret: str) -> bytes:
    """What to look for: the longest line, since a key's first line is no secret."""
    return max(secret.splitlines(), key=len).encode()


async def send(tried: Trial, url: str, body: Any) -> bytes:
    response = await tried.caller.client.raw("POST", url, msgspec.json.encode(body), tried.caller.headers)
    return response.body


@pytest.mark.parametrize("definition", SECRETIVE, ids=lambda one: one.id)
async def test_secret_is_in_no_answer_error_log_or_command(
    definition: Definition, world: World, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    tried = trial(world, definition)
    url, good = f"/v1/{definition.plural}", tried.good.body(definition.id)
    before = len(world.replica.submitted)
    for name in (name for name, spec in definition.fields.items() if is_secret(spec) and spec.create):
        kept = tried.good.value(definition.id, name, tried.good.schemas[definition.id]["resourceFields"][name])
        kept = CANARY if kept == tried.good.word else kept
        for value in ({CANARY: CANARY}, [CANARY, {}], f"{CANARY}\0", CANARY * 5000, kept):
            answer = await send(tried, url, {**good, name: value})
            assert CANARY.encode() not in answer
            assert needle(kept) not in answer
        for listed in DEFINITIONS:
            shown = await world.root.raw("GET", f"/v1/{listed.plural}?{name}={CANARY[:-1]}&{name}_like=%25")
            assert needle(kept) not in shown.body, listed.id
        told = caplog.text + repr(world.replica.submitted[before:])
        assert CANARY not in told
        assert needle(kept).decode() not in told


async def test_password_in_the_wrong_shape_is_not_repeated_to_whoever_changes_it(world: World) -> None:
    tried = trial(world, BY_ID["password"])
    [row] = [one for one in (await world.root.get("/v1/passwords")).data if one["accountId"] == "1a1"]
    for body in ({"newSecret": {CANARY: 1}}, {"newSecret": [CANARY, []], "oldSecret": [CANARY]}, {"oldSecret": CANARY}):
        assert CANARY.encode() not in await send(tried, f"{row['links']['self']}/?action=changesecret", body)


async def test_environment_of_a_container_in_the_wrong_shape_is_not_repeated(world: World) -> None:
    tried = trial(world, BY_ID["container"])
    for environment in (f"PASSWORD={CANARY}", [f"PASSWORD={CANARY}"], {"PASSWORD": [CANARY]}):
        body = {**tried.good.body("container"), "environment": environment}
        assert CANARY.encode() not in await send(tried, "/v1/containers", body)
