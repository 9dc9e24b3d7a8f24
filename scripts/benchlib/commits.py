"""Commits of ours over the peer link: a cluster of three daemons, and a client that shows a host's certificate."""

import json
import os
import socket
import ssl
from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path
from random import Random

import msgspec

from node.commands import AnyCommand, CreateStack, UpdateStack, encode_command
from node.model import Done, Result
from node.peers.credentials import TlsContexts, server_name
from node.store.identity import Identity
from protocol.messages import Kind, Submit, encode
from protocol.wire import Frame, FrameReader, encode_frame
from scripts.benchlib.commit_handler import COMMIT
from scripts.benchlib.etcd import ResponseReader
from scripts.benchlib.load import LoadError
from scripts.lightlib.cluster import LightCluster, LightNode

STACKS = 100
AT_ONCE = 200
ENVIRONMENT = 5

_results: msgspec.msgpack.Decoder[Result] = msgspec.msgpack.Decoder(Result)


def identity_of(node: LightNode) -> Identity:
    """Return who a host is, as its own folder says."""
    content = (node.data / "identity").read_bytes().partition(b"\n")[2]
    return msgspec.json.decode(content, type=Identity)


class Commits:
    """A client of the leader or of a follower; the daemons need scripts.benchlib.commit_handler."""

    def __init__(self, cluster: LightCluster, *, at_follower: bool = False) -> None:
        self.leader = cluster.leader()
        other, follower = (node for node in cluster.nodes if node is not self.leader)
        self._asked = follower if at_follower else self.leader
        self._target = identity_of(self._asked)
        self._context = TlsContexts(key_and_certificate=other.data / "node.pem", ca_pem=self._target.ca_pem).client
        self._rng = Random(os.urandom(16))

    def open(self) -> ssl.SSLSocket:
        """Open a connection to the peer port."""
        sock = socket.create_connection((self._asked.address, self._asked.peer_port))
        return self._context.wrap_socket(sock, server_hostname=server_name(self._target.node))

    def make_stacks(self) -> list[int]:
        """Make the stacks whose descriptions are written."""
        return self.make(
            CreateStack(uuid=f"bench-{number}", environment_id=ENVIRONMENT, name=f"bench{number}")
            for number in range(STACKS)
        )

    def make(self, commands: Iterable[AnyCommand]) -> list[int]:
        """Have commands carried out, many at once; return the ids of what they made, in order."""
        ids: dict[int, int] = {}
        reader = FrameReader()
        with self.open() as sock:
            for piece in _pieces(enumerate(commands)):
                sock.sendall(b"".join(encode_frame(Frame(COMMIT, n + 1, encode_command(each))) for n, each in piece))
                wanted = len(ids) + len(piece)
                while len(ids) < wanted:
                    ids |= {frame.number - 1: _done(frame).id for frame in reader.feed(sock.recv(65536))}
        return [ids[number] for number in sorted(ids)]

    def connect(self, stacks: list[int], size: int) -> tuple[CommitTalk, socket.socket]:
        """Open a connection on which descriptions are written."""
        return CommitTalk(stacks, size), self.open()

    def connect_api(self) -> tuple[StackTalk, socket.socket]:
        """Open a connection to the leader's API, on which stacks are made."""
        authority = f"{self.leader.address}:{self.leader.api_port}"
        sock = socket.create_connection((self.leader.address, self.leader.api_port))
        return StackTalk(authority, self._rng), sock


def _pieces(commands: Iterable[tuple[int, AnyCommand]]) -> Iterator[list[tuple[int, AnyCommand]]]:
    left = iter(commands)
    while piece := list(islice(left, AT_ONCE)):
        yield piece


def _done(frame: Frame) -> Done:
    if frame.kind != Kind.REPLY:
        raise LoadError(frame.payload.decode("utf-8", "replace"))
    result = _results.decode(frame.payload)
    if not isinstance(result, Done):
        raise LoadError(result.message)
    return result


class CommitTalk:
    """New descriptions of stacks, as many at once as wanted."""

    def __init__(self, stacks: list[int], size: int) -> None:
        self._stacks = stacks
        self._number = 0
        self._reader = FrameReader()
        bare = len(encode(Submit("f" * 32, encode_command(UpdateStack(id=STACKS, description="x" * 100)))))
        self._text = "x" * (size - bare + 100 - 8)

    def opening(self) -> bytes:
        return b""

    def ask(self) -> tuple[int, bytes] | None:
        self._number += 1
        command = UpdateStack(
            id=self._stacks[self._number % len(self._stacks)], description=f"{self._number:08d}{self._text}"
        )
        return self._number, encode_frame(Frame(COMMIT, self._number, encode_command(command)))

    def receive(self, data: bytes) -> tuple[list[int], bytes]:
        frames = self._reader.feed(data)
        for frame in frames:
            _done(frame)
        return [frame.number for frame in frames], b""


class StackTalk:
    """New stacks through the HTTP API, one at a time on a connection."""

    def __init__(self, authority: str, rng: Random) -> None:
        path = f"/v1/projects/1a{ENVIRONMENT}/environments"
        self._head = f"POST {path} HTTP/1.1\r\nHost: {authority}\r\nContent-Type: application/json\r\n".encode()
        self._rng = rng
        self._number = 0
        self._reader = ResponseReader(201)

    def opening(self) -> bytes:
        return b""

    def ask(self) -> tuple[int, bytes] | None:
        self._number += 1
        body = json.dumps({"name": f"s{self._rng.getrandbits(64):x}", "description": "x" * 180}).encode()
        return self._number, self._head + b"Content-Length: %d\r\n\r\n" % len(body) + body

    def receive(self, data: bytes) -> tuple[list[int], bytes]:
        return [self._number] * self._reader.feed(data), b""


def file_system(path: Path) -> str:
    """Return the type of the file system that `path` is on, as /proc/mounts names it."""
    mounts = [line.split()[1:3] for line in Path("/proc/mounts").read_text().splitlines()]
    fitting = [(len(point), kind) for point, kind in mounts if path.resolve().is_relative_to(point)]
    return max(fitting)[1]
