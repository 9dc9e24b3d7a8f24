"""Limits the logs of containers: Docker's default driver writes them until the disk is full.

Docker's API does not tell its default options.  It fills them into each new container, so a probe shows them.
"""

import threading
from contextlib import suppress

import docker
import docker.errors
from msgspec.structs import replace

from node.ports import ContainerSpec

UNLIMITED_DRIVER = "json-file"
"""Docker's default log driver, which does not rotate logs unless it has the option `max-size`."""
LIMITS = {"max-size": "20m", "max-file": "3"}
"""The log options that Corral adds: at most three files of 20 MB for each container."""
PROBE = "corral-log-probe"
"""The name of the temporary container that is created, but never started, to read Docker's default log settings."""


class LogLimits:
    """Adds log rotation to containers whose logs would otherwise be unbounded.  Thread-safe."""

    def __init__(self) -> None:
        self.default: tuple[str, dict[str, str]] | None = None
        """Docker's default log driver and its options; None until they are probed, and again after Docker has
        restarted.
        """
        self._lock = threading.Lock()

    def apply(self, client: docker.APIClient, spec: ContainerSpec) -> ContainerSpec:
        """Return `spec` with LIMITS added to its log options, if the container's log would otherwise be unbounded.

        `spec` is returned unchanged if the container uses a driver other than UNLIMITED_DRIVER, or if `spec` or
        Docker's defaults set `max-size`. While those defaults are unknown, a temporary container (PROBE) is created to
        read them. Blocks, and raises the client's errors.
        """
        launch = spec.launch
        if (launch.log_driver or UNLIMITED_DRIVER) != UNLIMITED_DRIVER or "max-size" in launch.log_options:
            return spec
        with self._lock:
            driver, options = self.default = self.default or _probe(client, spec.image or launch.image)
        inherited = options if driver == UNLIMITED_DRIVER else {}
        if (launch.log_driver or driver) != UNLIMITED_DRIVER or "max-size" in inherited:
            return spec
        return replace(spec, launch=replace(launch, log_options=LIMITS | inherited | launch.log_options))


def _probe(client: docker.APIClient, image: str) -> tuple[str, dict[str, str]]:
    with suppress(docker.errors.NotFound):  # It is left if a daemon was killed just here.
        client.remove_container(PROBE, v=True)
    client.create_container(image, command=["never-started"], name=PROBE, network_disabled=True)
    try:
        found = client.inspect_container(PROBE)["HostConfig"]["LogConfig"]
    finally:
        client.remove_container(PROBE, v=True)
    return str(found["Type"]), dict(found["Config"] or {})
