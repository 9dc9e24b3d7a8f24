"""Records the feature level of this checkout: `python -m tests.node.released.record` after each change of a format.

With `--release`, at the commit that is released, it also records logs.  From then on the record never changes.
"""

import lzma
import sys
from collections.abc import Iterator
from pathlib import Path
from types import UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin, get_type_hints

import msgspec

from node.commands import Command, Proposal, encode_proposal
from node.config import FEATURE_LEVEL
from node.model import State
from node.model.features import Since
from node.state import apply_proposals, encode_state
from protocol.messages import SINCE, Kind
from tests.sim.state_scene import StateStory

FOLDER = Path(__file__).parent
SEEDS = range(10, 30)
PER_STAGE = 200

Stage = tuple[list[bytes], bytes]
"""Entries of a log, and the snapshot after them."""


def describe_level(level: int) -> list[str]:
    """Return a line for each frame, command and field that the marks allow at a feature level."""
    lines = {f"frame {kind.value}" for kind in Kind if SINCE.get(kind, 1) <= level}
    if level <= 4:
        lines.add("frame 10")  # Those releases answer it, but only their benchmarks send it.
    found: list[type[msgspec.Struct]] = [State, Proposal]
    for kind in found:  # It grows on the way.
        lines.update(_describe_fields(kind, level, found))
    return sorted(lines | {f"command {kind.__name__}" for kind in found if issubclass(kind, Command)})


def _describe_fields(kind: type[msgspec.Struct], level: int, found: list[type[msgspec.Struct]]) -> Iterator[str]:
    hints = get_type_hints(kind, include_extras=True)
    for field in msgspec.structs.fields(kind):
        marks = getattr(hints[field.name], "__metadata__", ())
        later = [each for each in marks if isinstance(each, Since) and each.level > level]
        if any(not each.values for each in later):
            continue
        unknown = {repr(value) for each in later for value in each.values}
        choices = sorted({*_describe_type(hints[field.name], level, found)} - unknown)
        default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
        ending = "" if field.required else f" = {msgspec.json.encode(default).decode()}"
        yield f"{kind.__name__}.{field.encode_name}: {' | '.join(choices)}{ending}"


def _describe_type(hint: Any, level: int, found: list[type[msgspec.Struct]]) -> Iterator[str]:
    """Yield the alternatives of a type, and add the records among them to `found`."""
    origin, parts = get_origin(hint), get_args(hint)
    if origin is Literal:
        yield from map(repr, parts)
    elif origin in (Annotated, Union, UnionType):
        for part in parts[:1] if origin is Annotated else parts:
            yield from _describe_type(part, level, found)
    elif origin is not None:
        inner = (" | ".join(sorted({*_describe_type(part, level, found)})) for part in parts)
        yield f"{origin.__name__}[{', '.join(inner)}]"
    elif getattr(hint, "SINCE", 1) <= level:
        if isinstance(hint, type) and issubclass(hint, msgspec.Struct) and hint not in found:
            found.append(hint)
        yield "Command" if hint in Command.__subclasses__() else getattr(hint, "__name__", "...")


def record_log(seed: int) -> Iterator[Stage]:
    """Yield the log of a simulated cluster, with what this checkout makes of it."""
    story = StateStory(seed, lambda _: None)
    story.run()
    state = None
    for start in range(0, len(story._log), PER_STAGE):
        entries = story._log[start : start + PER_STAGE]
        state = apply_proposals(state, entries).state
        assert state is not None
        yield [encode_proposal(each) for each in entries], encode_state(state)


def main() -> None:
    packed = FOLDER / f"level-{FEATURE_LEVEL}.logs.xz"
    if packed.exists():
        sys.exit(f"level {FEATURE_LEVEL} is released: raise FEATURE_LEVEL, and mark what is new")
    lines = describe_level(FEATURE_LEVEL)
    (FOLDER / f"level-{FEATURE_LEVEL}.txt").write_text("".join(f"{line}\n" for line in lines))
    if "--release" in sys.argv:
        packed.write_bytes(lzma.compress(msgspec.msgpack.encode([list(record_log(seed)) for seed in SEEDS])))


if __name__ == "__main__":
    main()
