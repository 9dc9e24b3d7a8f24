"""Creates the named volumes for which a launch config has options; Docker creates the others with the container.

Volumes are never changed or removed.  Messages never show options, which may hold passwords.
"""

from collections.abc import Mapping
from typing import Any

import docker
import docker.errors

from node.model import LaunchConfig, VolumeOptions
from node.ports import EngineError

OPTIONS_LABEL = "io.corral.volume.options"
"""Marks volumes that were created with options.  They may lead to any folder of the host, so a container gets one only
if its launch config has these options, too: the API has judged its privileges by that."""


def ensure_volumes(client: docker.APIClient, launch: LaunchConfig) -> None:
    """Create what is missing; EngineError if a volume is there with other options, which Docker would use silently."""
    for name in launch.named_volumes:
        wanted = launch.volume_options.get(name, VolumeOptions())
        try:
            found = client.inspect_volume(name)
        except docker.errors.NotFound:
            if wanted == VolumeOptions():
                continue
            labels = {OPTIONS_LABEL: "true"} if wanted.options else None
            found = client.create_volume(name, wanted.driver or launch.volume_driver, wanted.options, labels)
        if not _fits(found, wanted):
            remedy = f"give the same volumeOptions, use another name, or `docker volume rm {name}` there"
            raise EngineError("invalid", f"its host has the volume {name} with another driver or options: {remedy}")


def _fits(found: Mapping[str, Any], wanted: VolumeOptions) -> bool:
    if wanted.driver and found["Driver"] not in (wanted.driver, f"{wanted.driver}:latest"):
        return False
    # Docker does not know the options of a plugin's volume that another host has created.
    are_compared = OPTIONS_LABEL in (found.get("Labels") or {}) or (wanted.options and found["Driver"] == "local")
    return not are_compared or (found.get("Options") or {}) == wanted.options
