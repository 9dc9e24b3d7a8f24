"""Snapshots that earlier releases have made, with three hosts and the stack `shop`.

Format 4 has these services. The first seven have the scale 0, and all but `unused` have run.

| service | its data |
| --- | --- |
| erased | a volume and a folder on h2, whose records a container on h3 has erased |
| recorded | a volume on h2 |
| shared, neighbour | one volume on h2, whose record names only `neighbour` |
| unused | a volume that exists nowhere |
| each | a volume for each host, on h3, whose record a container on h1 has erased |
| recent | like `erased`, but the row of its removed container is not purged |
| seeded | a folder on h1 with a seed; its upgrade is not finished |
| heir | its sidekick's volume, which it has left on h1 under `corral.move=always` |

Format 5 is from just after the level has risen. It has `erased`, and `late` with an unwritten anonymous volume.
"""

import ast
from pathlib import Path

import msgspec

from node.migrations.formats import to_5, to_6
from node.migrations.formats.snapshot import PlainState
from node.model import State
from node.state.codec import decode_state


def stored(number: int) -> PlainState:
    """Return the snapshot of a format."""
    state: PlainState = ast.literal_eval(Path(__file__).with_name(f"format_{number}.txt").read_text())
    return state


def decoded(state: PlainState) -> State:
    """Return a snapshot of format 5 as today's state."""
    to_6.migrate(state)
    return decode_state(msgspec.msgpack.encode(state | {"feature_level": 6}))


def migrated(number: int) -> State:
    """Return the snapshot of a format as today's state."""
    state = stored(number)
    if number == 4:
        to_5.migrate(state)
    return decoded(state)
