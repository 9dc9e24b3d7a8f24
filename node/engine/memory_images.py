"""The ImageStore port in memory.  An image is a hash of what it was built from; `RUN false` fails a build."""

import hashlib
import io
import json
import tarfile
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

import trio

from node.model.local_images import COPY, NO_BUILDKIT, BuildOptions, HostImages, LocalImage, Secrets
from node.ports import EngineError, Login, ReadBytes, WriteBytes

_BASE_LAYER = f"blobs/sha256/{'0' * 64}"
"""The only layer, which all images share. Its path in an archive also serves as its chain id."""


@dataclass(slots=True, eq=False)
class MemoryImages:
    """The local images of an engine in memory."""

    is_used: Callable[[str], bool]
    """Returns whether a container uses the image with the given id."""
    architecture: str = "amd64"
    kept: dict[str, LocalImage] = field(default_factory=dict)
    """The local images, by reference."""
    tags: dict[str, str] = field(default_factory=dict)
    """Image ids by tag, for images that were tagged directly in the engine."""
    _configs: dict[str, bytes] = field(default_factory=dict)

    async def find(self, name: str = "") -> HostImages:
        """Return all images in `kept`, or with `name` only the image that has this tag or id."""
        await trio.lowlevel.checkpoint()
        if name:
            found = self.id_of(name)
            return HostImages(self.architecture, (LocalImage(name=COPY, id=found),) if found else ())
        return HostImages(self.architecture, tuple(self.kept.values()))

    def id_of(self, name: str) -> str | None:
        """Return the id of the image with this tag or id."""
        return name if name in self._configs else self.tags.get(name)

    async def clear_tainted_cache(self) -> None:
        """Do nothing, since simulated builds have no cache."""

    async def build(
        self, options: BuildOptions, logins: Mapping[str, Login], read: ReadBytes, say: WriteBytes, secrets: Secrets
    ) -> str:
        """Fake a build and return the image id.

        `read` supplies the context as a tar archive; `say` receives the output.
        """
        files = await _unpack(read)
        if options.needs_buildkit:
            raise EngineError("failed", NO_BUILDKIT)
        if options.dockerfile not in files:
            raise EngineError("failed", f"Cannot locate specified Dockerfile: {options.dockerfile}")
        for line in files[options.dockerfile].splitlines():
            await say(b"Step : %s\n" % line)
            if line == b"RUN false":
                raise EngineError("failed", "The command '/bin/sh -c false' returned a non-zero code: 1")
        return self._add(hashlib.sha256(repr((files, options.args, options.target)).encode()).hexdigest().encode())

    async def find_layers(self, name: str) -> tuple[str, ...]:
        await trio.lowlevel.checkpoint()
        return (_BASE_LAYER,) if self._configs else ()

    async def save(self, image_id: str, write: WriteBytes, known_layers: Collection[str] = ()) -> None:
        name, packed = f"{image_id.removeprefix('sha256:')}.json", io.BytesIO()
        files = {name: self._configs[image_id], "manifest.json": json.dumps([{"Config": name, "Layers": []}]).encode()}
        if _BASE_LAYER not in known_layers:
            files[_BASE_LAYER] = bytes(2 * tarfile.RECORDSIZE)
        with tarfile.open(fileobj=packed, mode="w") as archive:
            for path, content in files.items():
                member = tarfile.TarInfo(path)
                member.size = len(content)
                archive.addfile(member, io.BytesIO(content))
        await write(packed.getvalue())

    async def load(self, read: ReadBytes, *, is_partial: bool = False) -> str:
        files = await _unpack(read)
        if "manifest.json" not in files:
            raise EngineError("invalid", "the archive has no image")
        return self._add(files[json.loads(files["manifest.json"])[0]["Config"]])

    async def keep(self, image: LocalImage) -> None:
        """Register a built or loaded image under its reference, so that `find` lists it."""
        await trio.lowlevel.checkpoint()
        self.kept[image.reference] = image

    async def remove(self, image: LocalImage) -> None:
        await trio.lowlevel.checkpoint()
        if self.is_used(image.id):
            raise EngineError("failed", "a container has it")
        self.kept.pop(image.reference, None)

    async def back_up(self, references: Collection[str]) -> Mapping[str, str]:
        """Do nothing: nobody can prune this engine."""
        await trio.lowlevel.checkpoint()
        return {}

    def _add(self, config: bytes) -> str:
        image_id = f"sha256:{hashlib.sha256(config).hexdigest()}"
        self._configs[image_id] = config
        return image_id


async def _unpack(read: ReadBytes) -> dict[str, bytes]:
    packed = bytearray()
    while data := await read():
        packed += data
    try:
        with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
            return {each.name: file.read() for each in archive if each.isreg() and (file := archive.extractfile(each))}
    except tarfile.TarError as error:
        raise EngineError("invalid", f"this is no archive: {error}") from None
