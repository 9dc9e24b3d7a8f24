"""Fake volume copier for the in-memory engine, in which a volume is only a set of file names."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

import msgspec

from node.ports import EngineError, EngineVolume
from node.volume_ports import CopyPass


@dataclass(slots=True, eq=False)
class MemoryCopier:
    """Simulates moving volumes between hosts, by changing a MemoryEngine's dictionaries. Implements VolumeCopier."""

    named: dict[str, EngineVolume]
    """The engine's volumes, by name."""
    files: dict[str, set[str]]
    makers: dict[str, str]
    """The uuid of the move that created each volume, by volume name."""

    async def make_room(self, uuid: str, volumes: Sequence[str], *, overwrites: bool) -> None:
        """Create empty target volumes for the move `uuid`.

        Other volumes with these names are an error unless `overwrites`.
        """
        for name in (each for each in volumes if self.makers.get(each) != uuid):
            if not overwrites and (name in self.named or name in self.files):
                raise EngineError("failed", f"it has a volume {name} already: --overwrite deletes that")
            self.named[name], self.files[name], self.makers[name] = EngineVolume(name, True, 0), set(), uuid

    async def discard(self, uuid: str, volumes: Sequence[str]) -> None:
        """Delete those of `volumes` that the move `uuid` created."""
        for name in (each for each in volumes if self.makers.get(each) == uuid):
            self.named.pop(name, None)
            self.files.pop(name, None)

    async def tidy(self, besides: Sequence[str]) -> None:
        """Do nothing: in memory, a move leaves no temporary files."""

    async def copy(
        self, job: CopyPass, receive: Callable[[], Awaitable[bytes]], send: Callable[[bytes], Awaitable[None]]
    ) -> bytes:
        """Send or receive the volumes' file names. Return the file counts, as a digest for both ends to compare."""
        if job.sends:
            await send(msgspec.msgpack.encode({name: sorted(self.files.get(name, ())) for name in job.volumes}))
            await receive()
        else:
            self.files |= msgspec.msgpack.decode(await receive(), type=dict[str, set[str]])
        return str([len(self.files.get(name, ())) for name in job.volumes]).encode()
