"""Archives of some layers of an image, read from the folders of Docker's classic store (overlay2).

`docker save` always packs all layers, which takes seconds when only a few kilobytes are new. Docker keeps each layer as
unpacked files, and the tar headers between them in `tar-split.json.gz`. That layout is no public interface, so every
byte is checked against the image's id, and callers fall back to `docker save`. All functions block.
"""

import gzip
import hashlib
import json
import os
import zlib
from collections.abc import Callable, Collection, Iterator
from pathlib import Path

import msgspec

from node.engine.image_layers import PIECE_BYTES, chain_ids
from node.plan.host.image_archives import BLOCK, tar_header
from node.runtime.untrusted_files import open_regular

UNREADABLE = (OSError, EOFError, zlib.error, ValueError, LookupError)
"""The errors that mean that the store is of another kind, or that an image is damaged."""
_OCI = "application/vnd.oci.image"
_FILE = 1


class _TarSplitEntry(msgspec.Struct, frozen=True):
    """A line of `tar-split.json.gz`: a file's content by its name and size, or else raw bytes in `payload`."""

    type: int
    payload: bytes | None = None
    name: str = ""
    name_raw: bytes = b""
    size: int = 0


class StoredImage:
    """An image in the data folder `root` of Docker. The constructor and `write` raise the errors in UNREADABLE."""

    def __init__(self, root: Path, image_id: str) -> None:
        self._root = root
        self._config = (root / "image/overlay2/imagedb/content" / image_id.replace(":", "/")).read_bytes()
        if _digest(self._config) != image_id:
            raise ValueError(f"the configuration of {image_id} has another digest")
        self.layers: list[str] = json.loads(self._config)["rootfs"]["diff_ids"]
        """The digests of the layers' tar files, lowest first."""
        folders = (root / "image/overlay2/layerdb" / each.replace(":", "/") for each in chain_ids(self.layers))
        self._records = dict(zip(self.layers, folders, strict=True))

    def write(self, write: Callable[[bytes], object], omitted: Collection[str]) -> None:
        """Write what `docker save` would, without the layers whose digests are `omitted`.

        A layer is checked only at its end, so nothing may be passed on before this has returned.
        """
        sizes = {layer: sum(map(_size_of, self._entries(layer))) for layer in self._records}
        for layer in (each for each in self._records if each not in omitted):
            write(tar_header(blob_path(layer), sizes[layer]))
            digest = hashlib.sha256()
            for piece in self._read_layer(layer):
                digest.update(piece)
                write(piece)
            if f"sha256:{digest.hexdigest()}" != layer:
                raise ValueError(f"the files of the layer {layer} have another digest")
            write(bytes(-sizes[layer] % BLOCK))
        for path, content in self._describe(sizes).items():
            write(tar_header(path, len(content)) + content + bytes(-len(content) % BLOCK))
        write(bytes(2 * BLOCK))

    def _entries(self, layer: str) -> Iterator[_TarSplitEntry]:
        with gzip.open(self._records[layer] / "tar-split.json.gz") as lines:
            yield from map(msgspec.json.Decoder(_TarSplitEntry).decode, lines)

    def _read_layer(self, layer: str) -> Iterator[bytes]:
        folder = self._root / "overlay2" / (self._records[layer] / "cache-id").read_text() / "diff"
        for entry in self._entries(layer):
            if entry.type != _FILE:
                yield entry.payload or b""
            elif left := entry.size:
                # The image's author has chosen the name.
                with open_regular(folder, os.path.normpath(f"/{entry.name or os.fsdecode(entry.name_raw)}")) as file:
                    while piece := file.read(min(left, PIECE_BYTES)):
                        left -= len(piece)
                        yield piece

    def _describe(self, sizes: dict[str, int]) -> dict[str, bytes]:
        """Return the files beside the layers: the classic store reads manifest.json, and containerd index.json."""
        config = _descriptor("config.v1+json", _digest(self._config), len(self._config))
        layers = [_descriptor("layer.v1.tar", each, sizes[each]) for each in self.layers]
        manifest = msgspec.json.encode(
            {"schemaVersion": 2, "mediaType": f"{_OCI}.manifest.v1+json", "config": config, "layers": layers}
        )
        index = {"schemaVersion": 2, "manifests": [_descriptor("manifest.v1+json", _digest(manifest), len(manifest))]}
        classic = [{"Config": blob_path(_digest(self._config)), "Layers": list(map(blob_path, self.layers))}]
        return {blob_path(_digest(each)): each for each in (self._config, manifest)} | {
            "index.json": msgspec.json.encode(index),
            "manifest.json": msgspec.json.encode(classic),
            "oci-layout": b'{"imageLayoutVersion": "1.0.0"}',
        }


def blob_path(digest: str) -> str:
    """Return the path in an archive of the file with this digest."""
    return f"blobs/{digest.replace(':', '/')}"


def _size_of(entry: _TarSplitEntry) -> int:
    return entry.size if entry.type == _FILE else len(entry.payload or b"")


def _digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def _descriptor(kind: str, digest: str, size: int) -> dict[str, object]:
    return {"mediaType": f"{_OCI}.{kind}", "digest": digest, "size": size}
