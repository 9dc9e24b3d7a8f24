"""Partial image archives, which leave out the layers that the receiving host already has.

Docker reuses a layer only on top of the same lower layers, so layers are compared by their chain ids (OCI image
specification, "Layer ChainID"). All functions that take a client block, and raise the errors of Docker's client.
"""

import hashlib
import json
import posixpath
import tarfile
from collections.abc import Generator, Iterable, Mapping
from itertools import accumulate
from typing import IO, Any

from node.engine.image_identity import inspect_image
from node.model.local_images import MAX_KNOWN_LAYERS, PREFIX
from node.plan.host.image_archives import BLOCK, tar_header
from node.ports import EngineError

MAX_INSPECTED_IMAGES = 20
"""Maximum number of images whose layers a host lists; each costs a request to Docker."""
PIECE_BYTES = 192 * 1024
"""The chunk size in which archives are sent; a multiple of the tar block size."""


def find_chain_ids(client: Any, engine_id: str) -> list[str]:
    """Return the chain ids of an image's layers, lowest first; the list is empty if Docker lacks the image."""
    return chain_ids((inspect_image(client, engine_id) or {}).get("RootFS", {}).get("Layers") or ())


def chain_ids(layers: Iterable[str]) -> list[str]:
    """Return the chain id of each layer, given the layers' digests, lowest first."""
    return list(
        accumulate(layers, lambda lower, top: f"sha256:{hashlib.sha256(f'{lower} {top}'.encode()).hexdigest()}")
    )


def find_known_layers(client: Any, name: str) -> tuple[str, ...]:
    """Return the chain ids of the newest images, beginning with the versions of the local image `name`."""

    def rank(row: Mapping[str, Any]) -> tuple[bool, int]:
        return any(tag.startswith(f"{PREFIX}{name}:") for tag in row.get("RepoTags") or ()), row["Created"]

    rows = sorted(client.images(), key=rank, reverse=True)[:MAX_INSPECTED_IMAGES]
    return tuple(dict.fromkeys(each for row in rows for each in find_chain_ids(client, row["Id"])))[:MAX_KNOWN_LAYERS]


def without_lowest_layers(file: IO[bytes], count: int) -> Generator[bytes]:
    """Yield the `docker save` archive in `file` without its lowest `count` layers. Raises EngineError and OSError."""
    file.seek(0)
    try:
        with tarfile.open(fileobj=file, mode="r:") as archive:
            omitted = _omitted_paths(archive, count)
            for member in (each for each in archive if each.name not in omitted):
                if member.issym():
                    yield tar_header(member.name, 0, member.linkname)
                elif member.isreg() and (content := archive.extractfile(member)):
                    yield tar_header(member.name, member.size)
                    while piece := content.read(PIECE_BYTES):
                        yield piece + bytes(-len(piece) % BLOCK)
    except (tarfile.TarError, LookupError, TypeError, ValueError) as error:
        raise EngineError("failed", f"the archive of `docker save` is incomplete: {error}") from None
    yield bytes(2 * BLOCK)


def _omitted_paths(archive: tarfile.TarFile, count: int) -> set[str]:
    manifest = archive.extractfile("manifest.json")
    paths = json.loads(manifest.read() if manifest else b"")[0]["Layers"]
    # A higher layer with the same content as a lower one has the same file, or a symbolic link to it.
    targets = (posixpath.normpath(f"{path}/../{archive.getmember(path).linkname}") for path in paths[count:])
    return {*paths[:count]} - {*paths[count:], *targets}
