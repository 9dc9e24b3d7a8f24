"""Writes seeds: the initial contents of a bind-mounted host folder or file.  An existing path is never changed.

Docker does the writing, through a container that is never started: the daemon itself may not write to most of the
host's folders, and in its own container does not see them.  Calls block, and raise the Docker client's errors.
"""

import hashlib
import io
import posixpath
import tarfile
import threading
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from http import HTTPStatus

import docker
import docker.errors
from docker.utils import decode_json_header

from node.model.folder_archives import ArchiveEntry
from node.ports import ContainerSpec, EngineError

_PARENT = "/corral-seed"
_STAT = "X-Docker-Container-Path-Stat"
_IS_FOLDER = 1 << 31
"""The directory bit of Go's `os.FileMode`, which Docker reports."""
_SEED_LOCK = threading.Lock()
"""A second container of the same folder must not start while it is half filled."""


def write_seeds(
    client: docker.APIClient, spec: ContainerSpec, seeds: Iterable[tuple[str, Sequence[ArchiveEntry]]]
) -> None:
    """Unpack each seed, given as (host path, entries), unless its path exists.

    `spec` only supplies the image of the helper container. Raises EngineError if a seed is a file, but its path is a
    folder.
    """
    for path, entries in seeds:
        # The name follows from the path, so the next try removes what a crash has left.
        name = f"corral-seed-{hashlib.sha256(path.encode()).hexdigest()[:16]}"
        with _SEED_LOCK:
            with suppress(docker.errors.NotFound):
                client.remove_container(name, v=True)
            config = client.create_host_config(binds=[f"{posixpath.dirname(path)}:{_PARENT}"], network_mode="none")
            image = spec.image or spec.launch.image
            client.create_container(image, entrypoint=["none"], name=name, host_config=config)
            try:
                _write_seed(client, name, path, entries)
            finally:
                client.remove_container(name, v=True)


def _write_seed(client: docker.APIClient, container: str, path: str, entries: Sequence[ArchiveEntry]) -> None:
    name = posixpath.basename(path)
    # The library has no call for this, and its `get_archive` would have Docker read the whole folder.
    url = client._url("/containers/{0}/archive", container)  # type: ignore[attr-defined]
    response = client.head(url, params={"path": f"{_PARENT}/{name}"}, timeout=client.timeout)
    if response.status_code == HTTPStatus.NOT_FOUND:
        client.put_archive(container, _PARENT, _tar(name, entries))
    elif not response.ok:
        raise EngineError("failed", f"Docker cannot look at {path} on its host: status {response.status_code}")
    elif entries[0].content is not None and decode_json_header(response.headers[_STAT])["mode"] & _IS_FOLDER:
        raise EngineError("failed", f"{path} is a folder on its host, and a file is meant: remove it there")


def _tar(root: str, entries: Iterable[ArchiveEntry]) -> bytes:
    packed = io.BytesIO()
    with tarfile.TarFile(fileobj=packed, mode="w") as tar:
        for each in entries:
            member = tarfile.TarInfo(f"{root}/{each.path}".removesuffix("/"))
            member.type = tarfile.DIRTYPE if each.content is None else tarfile.REGTYPE
            member.mode, member.uid, member.gid = each.mode, each.uid, each.gid
            member.size, member.mtime = len(each.content or b""), int(time.time())
            tar.addfile(member, io.BytesIO(each.content or b""))
    return packed.getvalue()
