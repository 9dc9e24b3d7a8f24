"""A feature level that was released never changes: neither what may be written at it, nor what its commands do.

The level of this checkout has a record too, so that each change of a format shows in a diff.
"""

import lzma

import msgspec
import pytest

from node.commands import decode_proposal
from node.config import FEATURE_LEVEL
from node.model import TABLES
from node.state import apply_proposals, decode_state, state_digest
from protocol.wire import OLDEST_FEATURE_LEVEL
from tests.node.released.record import FOLDER, Stage, describe_level

RELEASED = sorted(int(path.name.split(".")[0].removeprefix("level-")) for path in FOLDER.glob("level-*.logs.xz"))
ADVICE = f"the level is released: mark what is new with level {RELEASED[-1] + 1} (docs/architecture.md)"


def recorded(level: int) -> set[str]:
    return set((FOLDER / f"level-{level}.txt").read_text().splitlines())


def test_each_earlier_level_is_released() -> None:
    assert set(range(OLDEST_FEATURE_LEVEL, FEATURE_LEVEL)) <= set(RELEASED)


def test_current_level_is_recorded() -> None:
    assert set(describe_level(FEATURE_LEVEL)) == recorded(FEATURE_LEVEL), "run `python -m tests.node.released.record`"


@pytest.mark.parametrize("level", RELEASED)
def test_level_has_the_frames_commands_fields_and_values_that_were_released(level: int) -> None:
    assert set(describe_level(level)) == recorded(level), ADVICE


@pytest.mark.parametrize("level", RELEASED)
def test_logs_of_a_release_lead_to_the_states_that_it_made_of_them(level: int) -> None:
    packed = (FOLDER / f"level-{level}.logs.xz").read_bytes()
    reached = set()
    for log in msgspec.msgpack.decode(lzma.decompress(packed), type=list[list[Stage]]):
        ours = None
        for entries, snapshot in log:
            ours = apply_proposals(ours, [decode_proposal(each) for each in entries]).state
            theirs = decode_state(snapshot)
            assert ours is not None
            for table in TABLES:
                assert getattr(ours, table) == getattr(theirs, table), ADVICE
            assert state_digest(ours) == state_digest(theirs), ADVICE
            reached.add(ours.feature_level)
    assert level in reached
