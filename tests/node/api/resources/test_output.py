"""Large answers are put together with pauses, and are the same as if they were not."""

from typing import Any

import msgspec
import pytest
import trio

from node.api.resources.output import LARGE_BYTES, encode_in_pieces


def written(*sizes: int) -> list[msgspec.Raw]:
    return [msgspec.Raw(msgspec.json.encode({"text": "\0é" + "x" * size})) for size in sizes]


@pytest.mark.parametrize(
    "body",
    [
        {},
        {"data": [], "plain": [1, "\0"], "few": written(1, 2)},
        {"before": "\0", "data": written(*[LARGE_BYTES // 100] * 101), "after": [None]},
        {"hosts": written(3 * LARGE_BYTES), "between": {}, "instances": written(0, LARGE_BYTES, 0)},
    ],
    ids=["empty", "small", "many rows", "two lists of large rows"],
)
async def test_body_in_pieces_is_the_same_json(body: dict[str, Any]) -> None:
    assert await encode_in_pieces(body) == msgspec.json.encode(body)


async def test_other_tasks_run_while_a_large_answer_is_put_together() -> None:
    turns = 0

    async def count() -> None:
        nonlocal turns
        while True:
            await trio.lowlevel.checkpoint()
            turns += 1

    async with trio.open_nursery() as nursery:
        nursery.start_soon(count)
        await encode_in_pieces({"data": written(16 * LARGE_BYTES)})
        nursery.cancel_scope.cancel()
    assert turns >= 8
