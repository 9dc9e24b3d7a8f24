"""The ports through which moves and backups reach the files of volumes. The others are in node.ports."""

from collections.abc import Awaitable, Callable, Collection, Sequence
from pathlib import Path
from typing import Protocol

import msgspec


class CopyPass(msgspec.Struct, frozen=True):
    """The sending or receiving side of one copy pass of a volume migration."""

    uuid: str
    """The uuid of the migration."""
    volumes: tuple[str, ...]
    sends: bool
    is_last: bool
    """Whether this is the final pass, with the containers stopped: a file that changes then is an error."""


class VolumeCopier(Protocol):
    """Copies volumes from one engine to another; all methods raise EngineError."""

    async def make_room(self, uuid: str, volumes: Sequence[str], *, overwrites: bool) -> None:
        """Create the `volumes` of the migration `uuid` on the target host. Idempotent.

        If an unrelated volume has one of these names, it is deleted when `overwrites` is true. Otherwise the call
        raises EngineError.
        """

    async def copy(
        self, job: CopyPass, receive: Callable[[], Awaitable[bytes]], send: Callable[[bytes], Awaitable[None]]
    ) -> bytes:
        """Run this host's side of a copy pass, exchanging data with the other host through `receive` and `send`.

        The target returns once all data is on its disk. The source returns once `receive` signals that with empty
        bytes. The result is a digest of the files if `job.is_last`, and otherwise empty.
        """

    async def discard(self, uuid: str, volumes: Sequence[str]) -> None:
        """Delete each of `volumes` that the migration `uuid` has created."""

    async def tidy(self, besides: Sequence[str]) -> None:
        """Delete what migrations have left behind on this host, except for the migrations whose uuids are in `besides`.

        Volumes are never deleted here; use `discard` for that.
        """


class MountingContainer(msgspec.Struct, frozen=True):
    """A running container that mounts a given volume, whether or not Corral manages it."""

    external_id: str
    name: str
    writes: bool
    """Whether the mount is writable."""
    is_paused: bool


class VolumeFiles(Protocol):
    """Direct access to the files of volumes.  Each call blocks, and may raise EngineError."""

    def locate(self, name: str, *, create: bool = False) -> Path:
        """Return the path at which this process can access `name`, which is a volume or a folder of the host.

        With `create`, a missing volume is created first.
        """

    def containers_with(self, names: Collection[str]) -> list[MountingContainer]:
        """Return the running containers that mount any of these volumes or host folders."""

    def pause(self, external_id: str) -> None: ...

    def unpause(self, external_id: str) -> None:
        """Unpause a container; does nothing if it is not paused or does not exist."""
