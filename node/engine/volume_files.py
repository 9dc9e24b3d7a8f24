"""Locates the files of Docker volumes, and finds and pauses the containers that mount them.

All methods block, and raise EngineError.
"""

import os
import threading
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import docker
import docker.errors

from node.engine.client import DEFAULT_URL, open_docker
from node.engine.pools import links
from node.engine.processes import abort_starting_execs
from node.engine.volumes import OWNER_LABEL
from node.installation.container import IS_IMAGE, on_host
from node.ports import EngineError
from node.state.volumes.mounts import is_folder, overlap, read_mounts
from node.volume_ports import MountingContainer

DEADLOCK_TIMEOUT = 1.0
"""Seconds after which the inspection of a paused container is taken to wait for a frozen exec."""


@dataclass(frozen=True, slots=True)
class DockerVolumeFiles:
    """The VolumeFiles port for a Docker daemon."""

    cluster_id: str
    url: str = DEFAULT_URL

    def locate(self, name: str, *, create: bool = False, beside: Path | None = None) -> Path:
        """Return the path at which this process sees `name`, which is a volume's name or a host folder's path.

        With `create`, a missing volume is created, in the pool if the place `beside` is there.
        Volumes with options or a non-local driver are refused.
        """
        if is_folder(name):
            return on_host(name) if IS_IMAGE else Path(os.path.realpath(name))
        with open_docker(self.url) as client:
            try:
                found = client.inspect_volume(name)
            except docker.errors.NotFound:
                if not create:
                    raise EngineError("not-found", f"Docker has no volume {name} on this host") from None
                found = client.create_volume(name, "local", None, {OWNER_LABEL: self.cluster_id})
                if beside is not None:
                    links.create_beside(Path(found["Mountpoint"]), links.host_path(beside))
        if found["Driver"] != "local" or found.get("Options"):
            raise EngineError("invalid", f"the volume {name} has a driver or options: back it up where its files are")
        point = Path(found["Mountpoint"])
        if create:
            links.unlink_if_lost(point)
        return on_host(links.pooled_folder(point) or point)

    def containers_with(self, names: Collection[str]) -> list[MountingContainer]:
        """Return the running containers that mount any of these volumes or folders, managed by Corral or not."""
        with open_docker(self.url) as client:
            rows = client.containers()
        found = []
        for row in rows:
            mounts_are_writable = [
                each["RW"]
                for each in row.get("Mounts") or ()
                for source, _ in read_mounts([f"{each.get('Name') or each.get('Source')}:/a"])
                if any(overlap(source, name) for name in names)
            ]
            if mounts_are_writable:
                container = MountingContainer(
                    external_id=row["Id"],
                    name="".join(row["Names"][:1]).lstrip("/"),
                    writes=any(mounts_are_writable),
                    is_paused=row["State"] == "paused",
                )
                found.append(container)
        return found

    def pause(self, external_id: str) -> None:
        """Freeze the processes of a container."""
        with open_docker(self.url) as client:
            client.pause(external_id)
            _is_paused(client, external_id)  # Ends a deadlock at once, since others inspect the container too.

    def unpause(self, external_id: str) -> None:
        """Unpause a container.  Does nothing if it is not paused or does not exist."""
        with open_docker(self.url) as client, suppress(docker.errors.NotFound):
            if _is_paused(client, external_id):
                client.unpause(external_id)


def _is_paused(client: docker.APIClient, external_id: str) -> bool:
    """Return whether a container is paused, and end the deadlock that this may have caused.

    A pause can freeze an exec, such as a health check, while it starts. Docker 20.10 holds a lock meanwhile, so an
    inspection then hangs, and the unpause behind it. Such an exec is aborted, and fails like one that comes later.
    """
    timer = threading.Timer(DEADLOCK_TIMEOUT, abort_starting_execs, [external_id])
    timer.start()
    try:
        return bool(client.inspect_container(external_id)["State"]["Paused"])
    finally:
        timer.cancel()
