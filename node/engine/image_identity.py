"""One identity of an image for both of Docker's image stores.

An image's id is the digest of its configuration (OCI image specification, "ImageID"), and it has a repository digest
only if a registry has served it.  The classic store reports just that.  The containerd store reports the digest of the
manifest as the id, which changes when the image is copied, and gives every image a repository digest, also one that was
built a moment ago.  This module translates, so that no code outside node.engine needs to know which store a host has.

All methods block, and raise the errors of Docker's client.
"""

import json
import logging
import tarfile
import threading
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path, PurePosixPath
from typing import IO, Any, cast

import docker
import docker.errors
import msgspec

from node.model import ImageBuild
from node.model.images import split_image
from node.ports import EngineError
from node.store.files import write_private

MAX_RECORDS = 5000
"""Number of ids, and of digests, that are remembered.  One that was forgotten is worked out again."""
EXPORT_TIMEOUT = 900.0
"""Seconds to wait for data from `docker save`; the classic store first writes the whole archive to its disk."""

log = logging.getLogger("corral.engine")


class _IdentityRecords(msgspec.Struct, frozen=True):
    image_ids: dict[str, str] = {}
    """Image ids by the id that the containerd store reports."""
    registry_digests: tuple[str, ...] = ()
    """Each `REPOSITORY@DIGEST` that its registry is known to have served."""


class ImageIdentities:
    """Translates between image ids (configuration digests) and engine ids (the `Id` that this Docker reports).

    Results are cached in the file `path`.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = threading.Lock()
        self._store: tuple[docker.APIClient, bool] | None = None
        """The client that has asked for the kind of store, and the answer: a restarted Docker gets a new client."""
        try:
            self._records = msgspec.json.decode(path.read_bytes(), type=_IdentityRecords)
        except OSError, msgspec.MsgspecError:
            self._records = _IdentityRecords()

    def find_build(self, client: docker.APIClient, image: str, platform: str | None = None) -> ImageBuild | None:
        """Return the id and registry digest of `image` on this host, or None if it is missing.

        If there is a registry digest, that identifies the image, and the engine id is returned untranslated. Raises
        EngineError if the image is not for `platform`.
        """
        found = self.inspect(client, image)
        if found is None:
            return None
        has = f"{found['Os']}/{found['Architecture']}"
        if platform and "/" in platform and not f"{platform}/".startswith(f"{has}/"):
            raise EngineError("other-platform", f"{image} is for {has}, not for {platform}")
        if digest := self._registry_digest(client, image, found):
            return ImageBuild(id=found["Id"], digest=digest)
        return ImageBuild(id=self.identify(client, found["Id"]))

    def inspect(self, client: docker.APIClient, image: str) -> Mapping[str, Any] | None:
        """Return what Docker knows of an image, given by its name or either kind of id; None if Docker lacks it."""
        engine_ids = [engine_id for engine_id, image_id in self._records.image_ids.items() if image_id == image]
        return next(filter(None, (inspect_image(client, each) for each in (*engine_ids, image))), None)

    def engine_name(self, client: docker.APIClient, image: str) -> str:
        """Return the engine's id for an image id, and any other name as it is."""
        found = self.inspect(client, image) if image.startswith("sha256:") else None
        return image if found is None else str(found["Id"])

    def identify(self, client: docker.APIClient, engine_id: str) -> str:
        """Return the image id for an id of the engine.  On the containerd store the first call reads the image.

        An image that Docker cannot export keeps the engine's id.
        """
        if engine_id not in self._records.image_ids:
            try:
                self.check_complete(client, engine_id)
            except EngineError as error:
                log.warning("the image %s cannot be copied to other hosts: %s", engine_id, error)
        return self.cached_id(engine_id)

    def check_complete(self, client: docker.APIClient, engine_id: str) -> None:
        """Record an image's id, or raise EngineError if it lacks a layer, which only the containerd store allows."""
        if self._has_containerd_store(client):
            self._record(_IdentityRecords(image_ids={engine_id: _read_config_digest(client, engine_id)}))

    def cached_id(self, engine_id: str) -> str:
        """Return what `identify` has found for an id of the engine, or else that id."""
        return self._records.image_ids.get(engine_id, engine_id)

    def find_unverified_digest(self, client: docker.APIClient, image: str) -> str | None:
        """Return the `REPOSITORY@DIGEST` to look up in the registry to learn whether `image` came from there.

        Returns None if the image is missing, or its origin is already known.
        """
        found = inspect_image(client, image) if self._has_containerd_store(client) else None
        if found is None or self._registry_digest(client, image, found):
            return None
        return f"{split_image(image)[0]}@{found['Id']}"

    def note_in_registry(self, client: docker.APIClient, image: str) -> None:
        """Record that this host's copy of `image` came from its registry."""
        if self._has_containerd_store(client) and (found := inspect_image(client, image)):
            self._record(_IdentityRecords(registry_digests=(f"{split_image(image)[0]}@{found['Id']}",)))

    def _registry_digest(self, client: docker.APIClient, image: str, found: Mapping[str, Any]) -> str:
        repository, _, wanted = split_image(image)
        if self._has_containerd_store(client):
            return wanted or (found["Id"] if f"{repository}@{found['Id']}" in self._records.registry_digests else "")
        digests = [digest for name, _, digest in map(split_image, found.get("RepoDigests") or ()) if name == repository]
        return wanted if wanted in digests else next(iter(digests), "")

    def _has_containerd_store(self, client: docker.APIClient) -> bool:
        if self._store is None or self._store[0] is not client:
            self._store = client, has_containerd_store(client.info())
        return self._store[1]

    def _record(self, new: _IdentityRecords) -> None:
        with self._lock:
            ids = list((self._records.image_ids | new.image_ids).items())
            digests = tuple(dict.fromkeys(self._records.registry_digests + new.registry_digests))
            self._records = _IdentityRecords(dict(ids[-MAX_RECORDS:]), digests[-MAX_RECORDS:])
            try:
                write_private(self._path, msgspec.json.encode(self._records))
            except OSError as error:
                log.warning("the ids of images cannot be saved, and are worked out again after a restart: %s", error)


def has_containerd_store(system: Mapping[str, Any]) -> bool:
    """Return whether the answer to `docker info` is that of an engine with the containerd image store."""
    return ["driver-type", "io.containerd.snapshotter.v1"] in (system.get("DriverStatus") or ())


def inspect_image(client: docker.APIClient, image: str) -> Mapping[str, Any] | None:
    """Return what Docker knows of an image, by its name or the engine's id; None if Docker lacks it."""
    try:
        found: Mapping[str, Any] = client.inspect_image(image)  # type: ignore[no-untyped-call]
    except docker.errors.NotFound:
        return None
    return found


@contextmanager
def export_image(client: docker.APIClient, engine_id: str) -> Iterator[tarfile.TarFile]:
    """Open the archive of `docker save` as a stream.  Raises EngineError if Docker refuses or breaks off."""
    url = f"{client.base_url}/v{client.api_version}/images/{engine_id}/get"
    with client.get(url, stream=True, timeout=EXPORT_TIMEOUT) as response:
        if not response.ok:
            raise EngineError("failed", f"`docker save` has failed: {response.text[:500]}")
        try:
            with tarfile.open(fileobj=cast(IO[bytes], response.raw), mode="r|", bufsize=256 * 1024) as archive:
                yield archive
        except tarfile.TarError as error:
            raise EngineError("failed", f"`docker save` has broken off: {error}") from None


def find_config(manifest: bytes, paths: Collection[str]) -> str:
    """Return the path of the image's configuration file in an archive of `docker save`.

    `manifest` is the content of the archive's manifest.json, and `paths` lists the archive's files. Raises EngineError
    if the configuration or a layer is missing. That happens with the containerd store: it does not download a layer
    that it has unpacked before from another compression, and then silently leaves the layer out of the archive.
    """
    with suppress(LookupError, TypeError, ValueError):
        image = json.loads(manifest)[0]
        if all(path in paths for path in (image["Config"], *(image["Layers"] or ()))):
            return str(image["Config"])
    raise EngineError("failed", "`docker save` leaves out parts of it: upgrade its service to a new build or pull")


def _read_config_digest(client: docker.APIClient, engine_id: str) -> str:
    """Read the digest from the image's archive, which is the only place where Docker's API has it."""
    manifest = b""
    with export_image(client, engine_id) as archive:
        for member in archive:
            if member.name == "manifest.json" and (file := archive.extractfile(member)):
                manifest = file.read()
        return f"sha256:{PurePosixPath(find_config(manifest, archive.getnames())).stem}"
