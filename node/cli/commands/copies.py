"""`cp`: copy files between this machine and a container, by the rules of `docker cp`."""

import base64
import contextlib
import io
import json
import os
import posixpath
import select
import shutil
import sys
import tarfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import click

from node.cli.archives import unpack
from node.cli.ending import exit_on_signals
from node.cli.errors import CliError, Interrupted
from node.cli.finding import check_role, find_running, require_action
from node.cli.lazy import CliCommand
from node.cli.names import NamedRow
from node.cli.options import connection_options
from node.cli.output import clean
from node.cli.session import ApiSession, pass_session
lazy from node.cli.sockets import ClientSocket, SocketEnded, connect_with

CHUNK_BYTES = 32 * 1024
IS_FOLDER = 1 << 31
"""The directory bit in a file mode that Docker reports."""


@click.command(
    "cp",
    cls=CliCommand,
    examples=("node cp shop/db:/tmp/dump.sql .", "node cp ./site/. box:/srv", "node cp box:/etc - | tar t"),
)
@click.argument("source", metavar="[CONTAINER:]SOURCE")
@click.argument("destination", metavar="[CONTAINER:]DESTINATION")
@connection_options()
@pass_session
def command(session: ApiSession, source: str, destination: str) -> None:
    """Copy a file or a folder to or from a container, also a stopped one; for a service, one of its containers.

    If DESTINATION is a folder, SOURCE is copied into it; FOLDER/. copies only the contents.  With - a tar archive is
    read from standard input, or written to standard output.  Write a local name with a colon as ./a:b.
    """
    copy_files(session, source, destination, lambda name: [find_running(session, name, or_stopped=True)])


def copy_files(session: ApiSession, source: str, destination: str, find: Callable[[str], Sequence[NamedRow]]) -> None:
    """Copy to all containers that `find` returns for the name before a path, or from the first. Raises CliError."""
    (from_container, source), (to_container, destination) = _split(source), _split(destination)
    if bool(from_container) == bool(to_container) or not source or not destination:
        raise click.UsageError("give one local path and one CONTAINER:PATH")
    if to_container and source != "-":
        os.lstat(source)
    containers = find(to_container) if to_container else find(from_container)[:1]
    if to_container and source == "-" and len(containers) > 1:
        raise CliError("standard input can go to only one container", try_="choose it with --index")
    for found in containers:
        check_role(session, "container", found, "copy")
        require_action(found, "copy", f"{found.names[0]} has no files to copy now")
    try:
        with exit_on_signals():
            for found in containers:
                (_download if from_container else _upload)(session, found, source, destination)
    except (SocketEnded, tarfile.TarError) as error:
        raise CliError(f"cannot copy {source} to {destination}", clean(str(error))) from None
    except KeyboardInterrupt:
        raise Interrupted("the copy is not complete") from None


def _split(text: str) -> tuple[str, str]:
    name, colon, path = text.partition(":")
    return (name, path) if colon and not text.startswith(("/", ".")) else ("", text)


def _base_name(path: str) -> str:
    """Return the name that a source gets in a folder; empty if only its contents are copied."""
    name = posixpath.basename(path.rstrip("/"))
    return "" if name in (".", "..") else name


def _download(session: ApiSession, found: NamedRow, source: str, destination: str) -> None:
    with _open(session, found, source, "read") as remote:
        if destination == "-":
            shutil.copyfileobj(remote, sys.stdout.buffer)
            return
        place = Path(destination).resolve()
        if not place.parent.is_dir():
            raise CliError(f"there is no folder {place.parent}", None, "create it first")
        top = place / _base_name(source) if place.is_dir() else place
        unpack(io.BufferedReader(remote), top, needs_folder=destination.endswith("/") and not place.is_dir())
        remote.wait()


def _upload(session: ApiSession, found: NamedRow, source: str, destination: str) -> None:
    remote_stat = _stat(session, found, destination)
    if remote_stat.get("linkTarget"):
        destination = remote_stat["linkTarget"]
        remote_stat = _stat(session, found, destination)
    if remote_stat.get("mode", 0) & IS_FOLDER:
        folder, name = destination, _base_name(source) or "."
    elif source == "-" or (destination.endswith("/") and not Path(source).is_dir()):
        raise CliError(f"{found.names[0]} has no folder {clean(destination)}", None, "create it first")
    else:
        folder, name = posixpath.split(destination.rstrip("/"))
    with _open(session, found, folder or "/", "write") as remote:
        if source == "-":
            shutil.copyfileobj(sys.stdin.buffer, remote, CHUNK_BYTES)
        else:
            with tarfile.open(fileobj=remote, mode="w|", bufsize=CHUNK_BYTES) as archive:
                archive.add(source, name, filter=_as_root)
        remote.socket.post(":eof")
        remote.wait()


def _as_root(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member


def _stat(session: ApiSession, found: NamedRow, path: str) -> dict[str, Any]:
    """Return Docker's stat of a path in the container; empty if the path does not exist."""
    with _open(session, found, path, "stat") as remote:
        return dict(json.loads(remote.readall() or "{}"))


@contextlib.contextmanager
def _open(session: ApiSession, found: NamedRow, path: str, mode: str) -> Iterator[_SocketFile]:
    access = session.act("container", found.id, "copy", {"path": path, "mode": mode})
    with contextlib.closing(connect_with(session.target, access, "&control=true")) as socket:
        yield _SocketFile(socket)


class _SocketFile(io.RawIOBase):
    """A blocking file object over the websocket of a copy."""

    def __init__(self, socket: ClientSocket) -> None:
        self.socket = socket
        self._buffer = b""
        self._has_ended = False

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not self._buffer and not self._has_ended:
            self._receive(None)
        size = min(len(buffer), len(self._buffer))
        buffer[:size], self._buffer = self._buffer[:size], self._buffer[size:]
        return size

    def write(self, data: Any) -> int:
        with contextlib.suppress(TimeoutError):
            self._receive(0)  # The host may send an error at any time.
        if not self._has_ended:
            self.socket.post(base64.b64encode(data).decode())
        while self.socket.is_behind:
            select.select([], [self.socket], [])
            self.socket.flush()
        return len(data)

    def wait(self) -> None:
        """Return once the host says that the copy is complete."""
        while not self._has_ended:
            self._receive(None)

    def _receive(self, timeout: float | None) -> None:
        if not self._has_ended:
            kind, _, text = str(self.socket.receive(timeout)).partition(" ")
            self._has_ended = kind == ":exit"
            self._buffer = b"" if kind.startswith(":") else base64.b64decode(text)
