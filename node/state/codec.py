"""The state as bytes for snapshots, and its digest for comparing replicas.

A snapshot is one msgpack map, as msgspec writes a struct.  It is written and read in pieces: a call of msgspec blocks
all other threads, and a large state would block the whole node.

Only today's format is read and written here; node.migrations converts earlier ones.
"""

import hashlib
from collections.abc import Iterator, Mapping
from io import BytesIO
from itertools import batched
from typing import Any, get_type_hints
from zlib import crc32

import msgpack
import msgspec
from msgspec.structs import astuple

from node.config import FEATURE_LEVEL, VERSION
from node.model import TABLES, Cluster, Done, Result, State
from node.state.recent import join_results, split_results

STATE_VERSION = 1
"""The version of the snapshot format. Snapshots of any other version are rejected."""
PER_PIECE = 256
"""Number of rows encoded in one call of msgspec."""
READ_BYTES = 256 * 1024
"""Size of the chunks in which a snapshot is read while decoding."""
FIELDS = msgspec.structs.fields(State)

_encoder = msgspec.msgpack.Encoder()
_canonical = msgspec.msgpack.Encoder(order="deterministic")
_numbers = msgspec.msgpack.Decoder(int)
_heads = msgspec.msgpack.Decoder(State)
_results = msgspec.msgpack.Decoder(dict[str, Result])
_ROW_TYPES = {table: get_type_hints(State)[table].__args__[1] for table in TABLES}
_rows = {table: msgspec.msgpack.Decoder(kind) for table, kind in _ROW_TYPES.items()}

_COMPARED = " ".join(name for kind in (State, Cluster, *_ROW_TYPES.values()) for name in kind.__struct_fields__)
DIGEST_FORMAT = f"{crc32(_COMPARED.encode()):08x}"
"""A checksum of the field names that `state_digest` covers. Two digests are comparable only if it is equal."""


class NotAStateError(msgspec.ValidationError):
    """The bytes are not a snapshot that this release can read.  The message never quotes a row's values."""


def encode_state(state: State) -> bytes:
    """Return the bytes of a snapshot."""
    return b"".join(_encode(state))


def _encode(state: State) -> Iterator[bytes]:
    state = msgspec.structs.replace(state, feature_level=FEATURE_LEVEL)
    written = [
        field.name for field in FIELDS if field.name in ("version", "feature_level") or not _is_default(field, state)
    ]
    yield _header(len(written), 0x80, 0xDE)
    for name in written:
        value = join_results(state.recent) if name == "recent" else getattr(state, name)
        yield _encoder.encode(name)
        if not isinstance(value, Mapping):
            yield _encoder.encode(value)
            continue
        yield _header(len(value), 0x80, 0xDE)
        for piece in batched(value.items(), PER_PIECE, strict=False):
            yield _encoder.encode(dict(piece))[len(_header(len(piece), 0x80, 0xDE)) :]


def _is_default(field: msgspec.structs.FieldInfo, state: State) -> bool:
    value = getattr(state, field.name)
    return value == field.default if field.default_factory is msgspec.NODEFAULT else not value


def _header(count: int, few: int, many: int) -> bytes:
    """The first bytes of a msgpack map (0x80, 0xDE) or array (0x90, 0xDC) with `count` items."""
    if count < 16:
        return bytes((few | count,))
    if count < 1 << 16:
        return bytes((many,)) + count.to_bytes(2, "big")
    return bytes((many + 1,)) + count.to_bytes(4, "big")


def decode_state(data: bytes) -> State:
    """Decode a snapshot. Raises a msgspec error, such as NotAStateError, if it is damaged or too new to read."""
    try:
        return _decode(data)
    except msgspec.MsgspecError:
        raise
    except Exception as error:
        # For damaged bytes msgpack raises half a dozen unrelated exception types, some of them undocumented.
        raise NotAStateError(f"not a state: {type(error).__name__}") from None


def format_of(data: bytes) -> int:
    """Return the format of a snapshot without reading its rows; raises NotAStateError."""
    reader = msgpack.Unpacker(BytesIO(data), read_size=READ_BYTES, max_buffer_size=0, strict_map_key=False)
    try:
        for _ in range(reader.read_map_header()):
            name, value = reader.unpack(), _skip(reader, data)
            if name == "version":
                _check_version(_numbers.decode(value))
            if name == "feature_level":
                return _numbers.decode(value)
    except NotAStateError:
        raise
    except Exception as error:
        raise NotAStateError(f"not a state: {type(error).__name__}") from None
    return 1


def _decode(data: bytes) -> State:
    reader = msgpack.Unpacker(BytesIO(data), read_size=READ_BYTES, max_buffer_size=0, strict_map_key=False)
    head: dict[str, msgspec.Raw] = {}
    results: dict[str, Result] = {}
    tables: dict[str, dict[int, Any]] = {}
    for _ in range(reader.read_map_header()):
        name = reader.unpack()
        if name in _rows:
            tables[name] = dict(_read_rows(reader, data, _rows[name]))
            continue
        if name == "recent":
            results = _results.decode(_skip(reader, data))
            continue
        head[name] = msgspec.Raw(_skip(reader, data))
        if name == "version":
            _check_version(_numbers.decode(head[name]))
        if name == "feature_level":
            _check_level(_numbers.decode(head[name]))
    if "version" not in head:
        raise NotAStateError("not a state: it has no version")
    if reader.tell() != len(data):
        raise NotAStateError("not a state: something follows it")
    return msgspec.structs.replace(_heads.decode(_encoder.encode(head)), recent=split_results(results), **tables)


def _read_rows(
    reader: msgpack.Unpacker, data: bytes, decoder: msgspec.msgpack.Decoder[Any]
) -> Iterator[tuple[int, Any]]:
    for _ in range(reader.read_map_header()):
        row_id = reader.unpack()
        row = decoder.decode(_skip(reader, data))
        if row_id != row.id:
            raise NotAStateError(f"not a state: row {row.id} is filed under {row_id!a}")
        yield row_id, row


def _skip(reader: msgpack.Unpacker, data: bytes) -> bytes:
    """Return the bytes of the next value."""
    start = reader.tell()
    reader.skip()
    return data[start : reader.tell()]


def _check_version(version: int) -> None:
    if version != STATE_VERSION:
        raise NotAStateError(
            f"a snapshot of version {version}, this release reads version {STATE_VERSION}: upgrade this node"
        )


def _check_level(level: int) -> None:
    if level != FEATURE_LEVEL:
        raise NotAStateError(f"it has format {level}, and release {VERSION} has {FEATURE_LEVEL}: upgrade this node")


def _outcomes(results: Mapping[str, Result]) -> dict[str, tuple[str, int | str | None]]:
    """Leave out the messages: releases word them differently."""
    return {
        proposal: (result.kind, result.id) if isinstance(result, Done) else (result.code, result.field)
        for proposal, result in results.items()
    }


def state_digest(state: State) -> str:
    """Return `<DIGEST_FORMAT>:<SHA-256 in hex>` for a state. Replicas that applied the same log get the same digest.

    Rows are hashed as tuples, because msgspec omits default values by identity, so equal structs could encode
    differently.
    """
    head = {field.name: getattr(state, field.name) for field in FIELDS if field.name not in _ROW_TYPES}
    head |= {"cluster": astuple(state.cluster), "recent": _outcomes(join_results(state.recent))}
    digest = hashlib.sha256(_canonical.encode(head))
    for table in TABLES:
        rows = getattr(state, table)
        digest.update(_header(len(rows), 0x90, 0xDC))
        for piece in batched(sorted(rows), PER_PIECE, strict=False):
            encoded = _canonical.encode([astuple(rows[row_id]) for row_id in piece])
            digest.update(encoded[len(_header(len(piece), 0x90, 0xDC)) :])
    return f"{DIGEST_FORMAT}:{digest.hexdigest()}"
