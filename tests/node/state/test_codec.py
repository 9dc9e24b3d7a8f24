"""Snapshots read back as they were written, and digests compare replicas."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import get_type_hints

import msgspec
import pytest
from hypothesis import given, settings, strategies as st
from msgspec import inspect

from node.model import TABLES, Done, Result, Stack, State
from node.runtime.logs import describe_error
from node.state.codec import PER_PIECE, decode_state, encode_state, state_digest
from node.state.recent import join_results, split_results
from tests.fakes.states import done, found, grown, with_stack
from tests.node.state.tables.test_containers import filled, standalone
from tests.node.state.tables.test_registries import kept


def test_state_reads_back_as_it_was_written() -> None:
    state = done(filled(hosts=2, scale=3), standalone())
    assert decode_state(encode_state(state)) == state


def large() -> State:
    """More rows in a table than go into one piece, and more than fit a small header."""
    state = found()
    rows = [Stack(id=n, uuid=f"u{n}", created=n, environment_id=5, name=f"s{n}") for n in range(1, 70_000)]
    recent: dict[str, Result] = {f"p{n}": Done("stack", n) for n in range(PER_PIECE * 2)}
    return msgspec.structs.replace(state, stacks={row.id: row for row in rows}, recent=split_results(recent))


def test_large_state_reads_back_with_all_in_order() -> None:
    state = large()
    again = decode_state(encode_state(state))
    assert again == state
    assert [list(piece) for piece in again.recent] == [list(piece) for piece in state.recent]


@pytest.mark.parametrize("make", [found, lambda: filled(hosts=2, scale=3), kept, large])
def test_bytes_are_those_of_msgspec_without_what_is_at_its_default(make: Callable[[], State]) -> None:
    state = make()
    fields = {name: getattr(state, name) for name in State.__struct_fields__} | {"recent": join_results(state.recent)}
    default = State(cluster=state.cluster)
    written = {
        name: value
        for name, value in fields.items()
        if name in ("version", "feature_level", "cluster") or value != getattr(default, name)
    }
    assert encode_state(state) == msgspec.msgpack.encode(
        {name: value for name, value in written.items() if value != {}}
    )


def test_row_filed_under_another_id_is_refused() -> None:
    state = with_stack(grown(1))
    mixed = msgspec.structs.replace(state, stacks={7: state.stacks[1]})
    with pytest.raises(msgspec.ValidationError, match="filed under 7"):
        decode_state(encode_state(mixed))


def test_bytes_after_a_state_are_refused() -> None:
    with pytest.raises(msgspec.DecodeError, match="follows"):
        decode_state(encode_state(grown(1)) + b"\xc0")


@settings(max_examples=200, deadline=None)
@given(place=st.integers(0, 10_000), byte=st.integers(0, 255), cut=st.booleans())
def test_spoilt_bytes_are_a_msgspec_error_or_another_state(place: int, byte: int, cut: bool) -> None:
    data = bytearray(encode_state(with_stack(grown(2))))
    place %= len(data)
    if cut:
        del data[place:]
    else:
        data[place] = byte
    with suppress(msgspec.MsgspecError):
        assert isinstance(decode_state(bytes(data)), State)


@pytest.mark.parametrize(("field", "named"), [("version", "version 2000"), ("feature_level", "format 2000")])
def test_state_of_a_later_release_is_refused_with_advice_that_is_shown(field: str, named: str) -> None:
    data = msgspec.msgpack.encode(msgspec.msgpack.decode(encode_state(grown(1))) | {field: 2000})
    with pytest.raises(msgspec.ValidationError) as refused:
        decode_state(data)
    assert named in describe_error(refused.value)
    assert "upgrade this node" in describe_error(refused.value)


@pytest.mark.parametrize("data", [b"", b"\xc1", b"\x80", b"\x81\xa7version\x01", b"nonsense" * 9])
def test_bytes_that_are_no_state_are_refused(data: bytes) -> None:
    with pytest.raises(msgspec.MsgspecError):
        decode_state(data)


def test_digest_does_not_depend_on_the_order_of_tables() -> None:
    state = filled(hosts=2, scale=3)
    shuffled = msgspec.structs.replace(state, containers=dict(reversed(state.containers.items())))
    assert state_digest(shuffled) == state_digest(state)
    assert state_digest(with_stack(state, "other")) != state_digest(state)
    assert state_digest(decode_state(encode_state(state))) == state_digest(state)


def maps_in(kind: inspect.Type, seen: set[type]) -> Iterator[inspect.DictType]:
    """Return every map that a value of a type may have in it."""
    parts: list[inspect.Type] = []
    match kind:
        case inspect.DictType():
            yield kind
            parts = [kind.value_type]
        case inspect.StructType() if kind.cls not in seen:
            seen.add(kind.cls)
            parts = [field.type for field in kind.fields]
        case inspect.UnionType():
            parts = list(kind.types)
        case inspect.TupleType():
            parts = list(kind.item_types)
        case inspect.VarTupleType():
            parts = [kind.item_type]
    for part in parts:
        yield from maps_in(part, seen)


@pytest.mark.parametrize("table", [*TABLES, "cluster"])
def test_maps_in_rows_have_texts_as_keys_since_digests_sort_them(table: str) -> None:
    rows = inspect.type_info(get_type_hints(State)[table])
    row = rows.value_type if isinstance(rows, inspect.DictType) else rows
    keys = [found.key_type for found in maps_in(row, set())]
    words = [each for each in keys if isinstance(each, inspect.LiteralType) and {*map(type, each.values)} == {str}]
    assert not [each for each in keys if not isinstance(each, inspect.StrType) and each not in words]
