"""Detects restarts of Docker, and records which containers had exited with 0 before the latest one.

Times are unreliable, since a host's clock may be set back at any moment, and often is by a reboot. Instead, each
incarnation of Docker (one run of dockerd) gets an id. The exits that exist when a new id is first seen are inherited
from earlier incarnations. node.plan.host.interrupted says why they matter.

All calls block, and raise the errors of Docker's client.
"""

import logging
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from pathlib import Path

import docker
import docker.errors
import msgspec

from node.engine.inspecting import parse_time
from node.installation.container import on_host
from node.plan.host.spec import UUID_LABEL
from node.store.files import write_private

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
PID_FILE = "/var/run/docker.pid"

log = logging.getLogger("corral.engine")


class _Incarnation(msgspec.Struct, frozen=True):
    id: str
    inherited_exits: dict[str, int]


class RestartDetector:
    """Keeps the inherited exits of Docker's current incarnation in the file `path`, so that they outlast the daemon.

    Only without that file, as after an upgrade from 0.4, is the time of each exit compared with Docker's start.
    `host_root` is where this process sees the host's files.
    """

    def __init__(self, path: Path, host_root: Path) -> None:
        self._path, self._host_root = path, host_root
        self._lock = threading.Lock()
        self._known: _Incarnation | None = None
        with suppress(OSError, msgspec.MsgspecError):
            self._known = msgspec.json.decode(path.read_bytes(), type=_Incarnation)

    def refresh(self, client: docker.APIClient) -> Mapping[str, int]:
        """Return the time of each inherited exit, as in `EngineContainer.finished`, by Docker's id of the container.

        Call this before any container is started, too: otherwise its exit could be taken for an inherited one.
        """
        with self._lock:
            current, started = _read_incarnation(client, self._host_root)
            if self._known is None or self._known.id != current:
                exits = {each: at for each, at in _clean_exits(client) if self._known or at < started}
                self._known = _Incarnation(current, exits)
                try:
                    write_private(self._path, msgspec.json.encode(self._known))
                except OSError as error:
                    log.warning("the start of Docker cannot be recorded, so a finished job may run again: %s", error)
            return self._known.inherited_exits


def _read_incarnation(client: docker.APIClient, host_root: Path) -> tuple[str, float]:
    """Return a text that changes when Docker restarts, and its start in Unix milliseconds; its API has no such fields.

    Docker creates its default network anew at each start, unless containers have survived the restart (`live-restore`),
    and then it has stopped none. With `--bridge=none` its PID file tells, and the boot id is the last resort.
    """
    with suppress(docker.errors.NotFound):
        bridge = client.inspect_network("bridge")
        return bridge["Id"], datetime.fromisoformat(bridge["Created"]).timestamp() * 1000
    with suppress(OSError):
        written = on_host(PID_FILE, host_root).stat().st_mtime_ns
        return str(written), written / 1e6
    return BOOT_ID.read_text(), (time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)) * 1000


def _clean_exits(client: docker.APIClient) -> Iterator[tuple[str, int]]:
    for row in client.containers(all=True, filters={"label": UUID_LABEL, "status": "exited", "exited": 0}):
        with suppress(docker.errors.NotFound):
            yield row["Id"], parse_time(client.inspect_container(row["Id"])["State"]["FinishedAt"]) or 0
