"""The messages between the daemon and its DNS server on their unix socket, and their encoding.

One frame is a length of four bytes and a msgpack list `[kind, version, fields…]`.  Decoding validates zones, and the
error quotes the invalid name or address.  The zone file on disk has the same encoding.  A zone's serial is its version
number.  This module does no I/O.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from sys import intern
from typing import Any

import msgpack

from dns.frozenmap import FrozenMap
from dns.zone import (
    Alias,
    Aname,
    Record,
    Zone,
    ZoneChange,
    diff_zones,
    is_address,
    is_name,
    is_record,
    make_zone,
    parse_networks,
)

VERSION = 3
UNVERSIONED_KINDS = ("Status", "Stop", "Ack", "LendSockets")
"""Message kinds accepted in any version: a daemon must be able to replace a server of another release."""

MAX_FRAME_BYTES = 256 << 10
"""Largest frame body.  Larger zones are sent in parts, so that decoding never blocks the server for long."""

LENGTH_BYTES = 4


class FrameError(Exception):
    """Bytes that are not one of our frames, or whose content breaks a rule; the message says which."""


@dataclass(frozen=True, slots=True)
class Full:
    """Request to replace the server's whole zone."""

    zone: Zone
    more: bool = False
    """Whether `zone` is incomplete, and the rest follows as `ZoneChange` parts numbered from 1.

    The server switches to the new zone only after the last part.
    """


@dataclass(frozen=True, slots=True)
class Status:
    """Request for the server's status."""


@dataclass(frozen=True, slots=True)
class StopServer:
    """Request that the server exit."""


@dataclass(frozen=True, slots=True)
class LendSockets:
    """Request from a new server process for the listening sockets, whose descriptors accompany the Ack."""


@dataclass(frozen=True, slots=True)
class Ack:
    """Success response, with the serial of the zone that is now in use."""

    serial: int


@dataclass(frozen=True, slots=True)
class NeedFull:
    """Response that asks for the whole zone, because the change does not start from the server's `serial`."""

    serial: int


@dataclass(frozen=True, slots=True)
class ZoneRefused:
    """Response to an invalid message; the server keeps its zone."""

    why: str


@dataclass(frozen=True, slots=True)
class StatusReply:
    """The server's status."""

    serial: int
    pid: int
    version: str
    """The Corral release that the server was started with, not the protocol's VERSION."""
    queries: int
    """The number of queries handled since the server started."""
    counts: Mapping[str, int]
    """Counters since the server started, by outcome, such as `answered`, `forwarded` or `dropped`."""
    listening: tuple[str, ...]
    """One label per bound socket, such as `udp 169.254.169.250:53`."""

    problem: str
    """Why an address is not bound yet, or empty."""


Update = Full | ZoneChange
Request = Full | ZoneChange | Status | StopServer | LendSockets
Response = Ack | NeedFull | ZoneRefused | StatusReply
Message = Request | Response
_KINDS: Mapping[type[Message], str] = {ZoneChange: "Change", StopServer: "Stop", ZoneRefused: "Refused"}
"""The names in frames, where they are not those of the classes: a server may be of an earlier release."""


def parts_of(zone: Zone) -> Iterator[Update]:
    """Yield the messages that transfer the whole `zone`, each of limited size.

    The first is a `Full` message with the zone's settings but no names.  `ZoneChange` parts then add the names and the
    clients.
    """
    first = replace(zone, names=FrozenMap(), reverse=FrozenMap(), scopes={}, resolvers={})
    yield Full(first, more=True)
    yield from diff_zones(first, zone, part=1)


def encode_frame(message: Message) -> bytes:
    """Return `message` with its length in front; raise FrameError for one that is too large."""
    body = encode_body(message)
    if len(body) > MAX_FRAME_BYTES:
        raise FrameError(f"the frame has {len(body)} bytes, at most {MAX_FRAME_BYTES} are allowed")
    return len(body).to_bytes(LENGTH_BYTES, "big") + body


def encode_body(message: Message) -> bytes:
    """Return `message` without a length."""
    kind = _KINDS.get(type(message), type(message).__name__)
    packed = msgpack.packb([kind, VERSION, *_fields_of(message)])
    assert isinstance(packed, bytes)
    return packed


def decode_length(prefix: bytes) -> int:
    """Return the length of the body that follows; raise FrameError if it is not allowed."""
    length = int.from_bytes(prefix, "big")
    if not 0 < length <= MAX_FRAME_BYTES:
        raise FrameError(f"a frame of {length} bytes was announced, at most {MAX_FRAME_BYTES} are allowed")
    return length


def decode_body(body: bytes) -> Message:
    """Return the message in `body`; raise FrameError for anything else."""
    try:
        unpacked = msgpack.unpackb(body, strict_map_key=True)
    except (ValueError, msgpack.UnpackException, RecursionError) as broken:
        raise FrameError(f"not msgpack: {broken}") from broken
    match unpacked:
        case [str(kind), int(version), *fields]:
            pass
        case _:  # Do not quote the input: printing deeply nested data fails as well.
            raise FrameError("expected a list that starts with a kind and a version")
    if kind not in _READERS:
        raise FrameError(f"expected a kind of message that is known here, got {kind[:40]!r}")
    if version != VERSION and kind not in UNVERSIONED_KINDS:
        raise FrameError(f"version {version!r} of {kind} is unknown here, expected {VERSION}")
    try:
        return _READERS[kind](fields)
    except (ValueError, TypeError, IndexError, AttributeError) as wrong:
        raise FrameError(f"{kind}: {wrong}") from wrong


def _fields_of(message: Message) -> list[Any]:
    match message:
        case Full(zone, more):
            scopes = {client: list(suffixes) for client, suffixes in zone.scopes.items()}
            parts = [list(zone.upstreams), list(zone.allow), list(zone.networks)]
            resolvers = {client: list(each) for client, each in zone.resolvers.items()}
            return [zone.serial, zone.domain, _pack_names(zone.names), scopes, *parts, more, resolvers]
        case ZoneChange():
            scopes = {client: list(suffixes) for client, suffixes in message.set_scopes.items()}
            lists = [
                None if part is None else list(part) for part in (message.upstreams, message.allow, message.networks)
            ]
            dropped = [list(message.drop), scopes, list(message.drop_scopes)]
            resolvers = {client: list(each) for client, each in message.set_resolvers.items()}
            place = [message.part, message.more, resolvers, list(message.drop_resolvers)]
            return [message.from_serial, message.to_serial, _pack_names(message.set), *dropped, *lists, *place]
        case Ack(serial) | NeedFull(serial):
            return [serial]
        case ZoneRefused(why):
            return [why]
        case StatusReply():
            counts, listening = dict(message.counts), list(message.listening)
            return [message.serial, message.pid, message.version, message.queries, counts, listening, message.problem]
        case Status() | StopServer() | LendSockets():
            return []


def _pack_names(names: Mapping[str, Record]) -> dict[str, list[str]]:
    return {name: _pack_record(record) for name, record in names.items()}


def _pack_record(record: Record) -> list[str]:
    match record:
        case Alias(target):
            return ["CNAME", target]
        case Aname(targets):
            return ["ANAME", *targets]
        case _:
            return list(record)


def _read_full(fields: list[Any]) -> Full:
    serial, domain, names, scopes, upstreams, allow, networks, more, resolvers = fields
    if not isinstance(domain, str) or not is_name(domain):
        raise ValueError(f"expected a domain name, got {domain!r:.80}")
    zone = make_zone(
        _serial(serial),
        _records(names),
        domain=domain,
        scopes=_scopes(scopes),
        upstreams=_texts(upstreams),
        resolvers=_scopes(resolvers),
        allow=_prefixes(allow),
        networks=_prefixes(networks),
    )
    if zone.skipped:
        raise ValueError(f"the name {zone.skipped[0]!r:.80} cannot be served with {names[zone.skipped[0]]!r:.80}")
    return Full(zone, more is True)


def _read_change(fields: list[Any]) -> ZoneChange:
    from_serial, to_serial, changed, drop, set_scopes, drop_scopes, *settings = fields
    upstreams, allow, networks, part, more, set_resolvers, drop_resolvers = settings
    return ZoneChange(
        from_serial=_serial(from_serial),
        to_serial=_serial(to_serial),
        set=_names(changed),
        drop=_texts(drop),
        set_scopes=_scopes(set_scopes),
        drop_scopes=_texts(drop_scopes),
        set_resolvers=_scopes(set_resolvers),
        drop_resolvers=_texts(drop_resolvers),
        upstreams=None if upstreams is None else _texts(upstreams),
        allow=None if allow is None else _prefixes(allow),
        networks=None if networks is None else _prefixes(networks),
        part=int(part),
        more=bool(more),
    )


def _read_status_reply(fields: list[Any]) -> StatusReply:
    serial, pid, version, queries, counts, listening, problem = fields
    return StatusReply(serial, pid, version, queries, counts, tuple(listening), problem)


_READERS: dict[str, Callable[[list[Any]], Message]] = {
    "Full": _read_full,
    "Change": _read_change,
    "Status": lambda fields: Status(),
    "Stop": lambda fields: StopServer(),
    "LendSockets": lambda fields: LendSockets(),
    "Ack": lambda fields: Ack(fields[0]),
    "NeedFull": lambda fields: NeedFull(*fields),
    "Refused": lambda fields: ZoneRefused(*fields),
    "StatusReply": _read_status_reply,
}


def _serial(value: Any) -> int:
    if not isinstance(value, int) or isinstance(value, bool) or not 0 < value < 1 << 63:
        raise ValueError(f"expected a serial from 1, got {value!r:.80}")
    return value


def _texts(values: Any) -> tuple[str, ...]:
    if not isinstance(values, list) or not all(isinstance(value, str) for value in values):
        raise ValueError(f"expected a list of texts, got {values!r:.80}")
    return tuple(values)


def _prefixes(values: Any) -> tuple[str, ...]:
    prefixes = _texts(values)
    parse_networks(prefixes)
    return prefixes


def _records(values: Any) -> dict[str, Record]:
    records: dict[str, Record] = {}
    for name, packed in values.items():
        if not isinstance(name, str):
            raise ValueError(f"expected a name, got {name!r:.80}")
        records[name] = _read_record(_texts(packed))
    return records


def _read_record(texts: tuple[str, ...]) -> Record:
    match texts:
        case ("CNAME", target):
            return Alias(target)
        case ("ANAME", *targets):
            # The targets are names of the zone too: share their text.
            return Aname(tuple(map(intern, targets)))
    return texts


def _names(values: Any) -> dict[str, Record]:
    names = _records(values)
    for name, record in names.items():
        if not is_name(name) or not is_record(record):
            raise ValueError(f"the name {name!r:.80} cannot be served with {values[name]!r:.80}")
    return names


def _scopes(values: Any) -> dict[str, tuple[str, ...]]:
    scopes: dict[str, tuple[str, ...]] = {}
    for client, suffixes in values.items():
        if not isinstance(client, str) or not is_address(client):
            raise ValueError(f"expected an address to have a search list, got {client!r:.80}")
        scopes[client] = _texts(suffixes)
    return scopes
