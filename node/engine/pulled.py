"""Remembers which images Corral has brought to this host, and removes only those.

An image that was here before its pull is not ours, nor is one that has got a tag from someone else since.  If the file
is lost, all images stay.  The methods block, and raise the client's errors.
"""

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import docker
import docker.errors
import msgspec

from node.engine.image_identity import inspect_image
from node.model.images import split_image
from node.model.local_images import COPY, PREFIX
from node.ports import PulledImage
from node.store.files import write_private

log = logging.getLogger("corral.engine")


class PulledImages:
    """A persistent record of the images that Corral pulled, with the tags under which it pulled each."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = threading.Lock()

    @contextmanager
    def pulling(self, client: docker.APIClient, image: str) -> Iterator[None]:
        """Record the image that is pulled inside the block, unless it was already here from another source."""
        before = set(client.images(quiet=True, all=True))
        yield
        found, (repository, tag, _) = inspect_image(client, image), split_image(image)
        with self._lock:
            ours = self._read()
            if found is not None and (found["Id"] in ours or found["Id"] not in before):
                self._write({**ours, found["Id"]: {*ours.get(found["Id"], ()), f"{repository}:{tag}"}})

    def has_pulled(self, client: docker.APIClient, image: str) -> bool:
        """Return whether the image that this host now has under the name `image` was pulled by Corral."""
        found, (repository, tag, _) = inspect_image(client, image), split_image(image)
        return found is not None and f"{repository}:{tag}" in self._read().get(found["Id"], ())

    def find(self, client: docker.APIClient) -> tuple[PulledImage, ...]:
        """Return the images that are still ours, and forget the others."""
        with self._lock:
            ours = self._read()
            found = []
            for row in client.images(all=True) if ours else ():
                tags, digests = (_named(row.get(field)) for field in ("RepoTags", "RepoDigests"))
                given = (tag for tag in tags if "@" not in tag and not tag.startswith(f"{PREFIX}{COPY}:"))
                if row["Id"] in ours and all(tag in ours[row["Id"]] for tag in given):
                    found.append(PulledImage(id=row["Id"], names=(*tags, *digests)))
            if len(found) != len(ours):
                self._write({each.id: ours[each.id] for each in found})
        return tuple(found)

    def remove(self, client: docker.APIClient, image_id: str) -> bool:
        """Remove an image that Corral pulled, unless a container uses it; return whether it was removed."""
        image = next((each for each in self.find(client) if each.id == image_id), None)
        # Docker would take the tags from an image that is in use.
        if image is None or client.containers(all=True, filters={"ancestor": image_id}):
            return False
        for name in (*(name for name in image.names if "@" not in name), image_id):
            with suppress(docker.errors.NotFound):
                client.remove_image(name, noprune=True)
        return True

    def _read(self) -> dict[str, set[str]]:
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=dict[str, set[str]])
        except OSError, msgspec.MsgspecError:
            return {}

    def _write(self, ours: dict[str, set[str]]) -> None:
        try:
            write_private(self._path, msgspec.json.encode(ours))
        except OSError as error:
            log.warning("the list of pulled images cannot be saved, so some may never be removed: %s", error)


def _named(names: list[str] | None) -> list[str]:
    return [name for name in names or () if not name.startswith("<none>")]
