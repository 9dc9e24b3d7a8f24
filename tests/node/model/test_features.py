"""New fields and commands are marked with their feature level; earlier releases can read everything else."""

from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, ClassVar, Literal, get_args, get_type_hints

import msgspec
import pytest

import node
from node.commands import Batch, Proposal, RemoveHost
from node.model import State
from node.model.features import Since, needed_level, without_new_fields


class Launch(msgspec.Struct, frozen=True, omit_defaults=True):
    """A record inside of commands, with two newer fields."""

    image: str = "nginx"
    shm_size: Annotated[int | None, Since(3)] = None
    sysctls: Annotated[dict[str, str], Since(4)] = {}
    kind: Annotated[Literal["service", "alias", "balancer"], Since(5, ("balancer",))] = "service"


class Make(msgspec.Struct, frozen=True, tag=True):
    launch: Launch = Launch()
    sidekicks: tuple[Launch, ...] = ()
    by_name: dict[str, Launch] = {}


class Swap(msgspec.Struct, frozen=True, tag=True):
    SINCE: ClassVar[int] = 6


class Wrapped(msgspec.Struct, frozen=True, tag=True):
    commands: tuple[Make | Swap, ...] = ()


@pytest.mark.parametrize(
    ("record", "level"),
    [
        (Make(), 1),
        (Make(launch=Launch(image="redis", kind="alias")), 1),
        (Make(launch=Launch(shm_size=64)), 3),
        (Make(launch=Launch(sysctls={"a": "b"})), 4),
        (Make(launch=Launch(kind="balancer")), 5),
        (Make(launch=Launch(shm_size=64), sidekicks=(Launch(), Launch(sysctls={"a": "b"}))), 4),
        (Make(by_name={"a": Launch(shm_size=0)}), 3),
        (Swap(), 6),
        (Wrapped(commands=(Make(), Swap())), 6),
        (Wrapped(commands=(Make(), Make())), 1),
        (Batch(commands=(RemoveHost(id=1),)), 1),
    ],
)
def test_command_needs_the_level_of_the_newest_thing_in_it(record: msgspec.Struct, level: int) -> None:
    assert needed_level(record) == level


def test_fields_above_a_level_are_left_out_at_any_depth() -> None:
    def make(launch: Launch) -> Wrapped:
        return Wrapped(commands=(Make(launch=launch, sidekicks=(launch,), by_name={"a": launch}),))

    whole = Launch(image="redis", shm_size=64, sysctls={"a": "b"}, kind="balancer")
    assert without_new_fields(make(whole), 3) == make(Launch(image="redis", shm_size=64, kind="balancer"))


def test_planners_and_hosts_do_not_ask_for_the_feature_level() -> None:
    root = Path(node.__file__).parent
    sources = [
        path
        for folder in ("plan", "host", "capabilities", "network", "membership")
        for path in (root / folder).rglob("*.py")
    ]
    asking = {path.relative_to(root).as_posix() for path in sources if "feature_level" in path.read_text()}
    # Backups and recoveries write states that do not pass through the log, where the marks are checked.
    allowed = {"plan/facts.py", "plan/leader/features.py", "membership/recovery.py"}
    allowed |= {f"capabilities/state_backups/{name}.py" for name in ("file", "part", "restore")}
    allowed |= {"membership/admission.py", "membership/bootstrap.py"}  # They record the level of a new host.
    assert asking == allowed, "mark what is new where it is declared"


def structs_in(hint: Any, seen: set[type[msgspec.Struct]]) -> Iterator[type[msgspec.Struct]]:
    """Return all struct types that a value with this annotation may hold."""
    if isinstance(hint, type) and issubclass(hint, msgspec.Struct) and hint not in seen:
        seen.add(hint)
        yield hint
        for each in get_type_hints(hint).values():
            yield from structs_in(each, seen)
    for each in get_args(hint):
        yield from structs_in(each, seen)


WRITTEN = sorted({*structs_in(State, set()), *structs_in(Proposal, set())} - {State}, key=lambda kind: kind.__name__)


@pytest.mark.parametrize("kind", WRITTEN, ids=lambda kind: kind.__name__)
def test_field_at_its_default_is_not_written_since_earlier_releases_may_not_know_it(
    kind: type[msgspec.Struct],
) -> None:
    assert kind.__struct_config__.omit_defaults
    assert kind.__struct_config__.forbid_unknown_fields, "what a release does not know it must not overlook"


def is_one_object(default: object) -> bool:
    """Whether Python has only one object for a value, so that msgspec always recognizes it as the default."""
    is_small = isinstance(default, int) and -5 <= default <= 256
    return is_small or default in (None, "", b"", (), {}) or (isinstance(default, str) and default.isidentifier())


INSIDE_ROWS = [
    part
    for table in get_type_hints(State).values()
    for row in structs_in(table, set())
    for hint in get_type_hints(row).values()
    for part in structs_in(hint, set())
]


@pytest.mark.parametrize("kind", sorted(set(INSIDE_ROWS), key=str), ids=lambda kind: str(kind.__name__))
def test_defaults_inside_rows_are_the_same_object_everywhere_since_digests_compare_bytes(
    kind: type[msgspec.Struct],
) -> None:
    """Rows are compared field by field."""
    fields = msgspec.structs.fields(kind)
    odd = [each.name for each in fields if each.default is not msgspec.NODEFAULT and not is_one_object(each.default)]
    assert not odd
