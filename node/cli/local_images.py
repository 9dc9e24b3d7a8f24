"""Lists local images, and uploads an archive to the host that builds or loads one.

A local image was built on a host or pushed to one, and is in no registry.
"""

import base64
import codecs
import io
import select
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from typing import IO, Any

import click

from node.cli.errors import CliError, Interrupted
from node.cli.output import clean
from node.cli.progress import Transfer, display_for
from node.cli.session import ApiSession
from node.cli.sockets import ClientSocket, SocketEnded, connect_with

Json = dict[str, Any]
CHUNK_BYTES = 96 * 1024
"""Maximum number of archive bytes in one websocket message, before base64 encoding."""
SHOW_EVERY_BYTES = 8 * 1024 * 1024
"""Number of uploaded bytes between two updates of the progress display."""


@dataclass(frozen=True, slots=True)
class ImageInventory:
    """The local images of an environment, newest first, and its hosts by id."""

    images: list[Json]
    hosts: dict[str, Json]
    architectures: dict[str, str]
    """The CPU architecture of each host that responded, by host id."""

    @classmethod
    def ask(cls, session: ApiSession) -> ImageInventory:
        """Fetch the inventory of the session's environment."""
        found = session.client.post(f"{session.scope}/?action=images")
        hosts = {row["id"]: row for row in session.list("host", removed_null="")}
        return cls(found["images"], hosts, found["architectures"])

    def host_name(self, host_id: str) -> str:
        row = self.hosts.get(host_id, {})
        return str(row.get("name") or row.get("hostname") or host_id)

    def is_active(self, host_id: str) -> bool:
        return self.hosts.get(host_id, {}).get("state") == "active"

    def newest(self, name: str, stack_id: str | None) -> Json | None:
        """Return the newest build of the image `name` that no key of another stack than `stack_id` has made."""
        trusted = (each for each in self.images if each.get("builtFor") in (None, stack_id))
        return next((each for each in trusted if each["name"] == name), None)

    def pick_host(self, name: str, architecture: str | None = None) -> str:
        """Return the id of the active host that should build or load the image `name`.

        Prefers the host that built it last, which has the build cache, and then a host of the most common CPU
        architecture. If `architecture` is given, only such hosts qualify. Raises CliError if no host does.
        """
        kinds = list(self.architectures.values())
        if architecture is not None and kinds and architecture not in kinds:
            why = f"the image is for {clean(architecture)}, and the hosts are {', '.join(sorted(set(kinds)))}"
            raise CliError("no host can run it", why, f"`docker build --platform linux/{kinds[0]}`")
        able = [key for key, kind in self.architectures.items() if architecture in (None, kind)]
        able = [key for key in able if self.is_active(key)]
        if not able:
            raise CliError("no host can take the image", "none is active and answers", "see `node host ls`")
        last = next((each["builtOn"] for each in self.images if each["name"] == name), None)
        return max(able, key=lambda key: (key == last, kinds.count(self.architectures[key])))


def add_image(session: ApiSession, host_id: str, action: str, body: Json, pack: Callable[[IO[bytes]], None]) -> str:
    """Build or load an image on a host, print the host's output, and return the new image's reference.

    The references of a build's `aliases` follow, separated by spaces.

    `action` is the host's API action, such as "buildimage", and `body` is its request, with the image's `name`. `pack`
    must write the archive to upload to the file that it is given. Raises CliError on failure.
    """
    access = session.client.post(f"{session.path('host', host_id)}/?action={action}", body)
    with closing(connect_with(session.target, access)) as websocket:
        upload = _Upload(session, websocket)
        try:
            with io.BufferedWriter(upload, CHUNK_BYTES) as out:
                pack(out)
            return upload.finish()
        except SocketEnded as error:
            why = clean(" ".join((upload.error or str(error)).split()))
            again = None if upload.error else "run this again: if that host is down, another host takes over"
            raise CliError(f"{body['name']} was not made", why, again) from None
        except KeyboardInterrupt:
            raise Interrupted(f"{body['name']} was not made") from None


class _Upload(io.RawIOBase):
    """A file object that writes to the websocket, and meanwhile prints the host's output."""

    def __init__(self, session: ApiSession, websocket: ClientSocket) -> None:
        self._display, self.error = display_for(session), ""
        self._websocket, self._sent, self._reference = websocket, 0, ""
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self._is_quiet = session.settings.quiet
        self._ended: SocketEnded | None = None

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        if self._ended is not None:  # The archive and the buffer each write once more when they are closed.
            raise self._ended
        piece = data[:CHUNK_BYTES]
        while self._websocket.is_behind:
            select.select([self._websocket], [self._websocket], [])
            self._read_messages()
        self._read_messages()
        self._websocket.post(base64.b64encode(piece).decode())
        before, self._sent = self._sent, self._sent + len(piece)
        if before // SHOW_EVERY_BYTES != self._sent // SHOW_EVERY_BYTES:
            self._display.show([Transfer("uploading", self._sent)])
        return len(piece)

    def finish(self) -> str:
        self._websocket.post(":eof")
        while not self._reference:
            select.select([self._websocket], [self._websocket] if self._websocket.is_behind else [], [])
            self._read_messages()
        return self._reference

    def _read_messages(self) -> None:
        try:
            while not self._reference:
                self._handle_message(str(self._websocket.receive(0)))
        except TimeoutError:
            pass
        except SocketEnded as error:
            self._ended = error
            raise

    def _handle_message(self, message: str) -> None:
        kind, _, text = message.partition(" ")
        if kind == ":error":
            self.error = text
            raise SocketEnded(1011, text)
        if kind == "00":
            self._reference = base64.b64decode(text).decode()
        elif kind == "01" and not self._is_quiet:
            lines = click.unstyle(self._decoder.decode(base64.b64decode(text))).replace("\r", "").split("\n")
            click.echo("\n".join(clean(each.expandtabs()) for each in lines), err=True, nl=False)
