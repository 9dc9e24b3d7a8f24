"""Which volumes exist on one host only, and what a host's row remembers of them when their containers are gone.

Docker keeps a named volume until a user removes it.  The leader's placement brings containers back to it.
"""

from collections.abc import Collection

import msgspec

from node.model import Container, Host, LaunchConfig, VolumeOptions

MOVE_LABEL = "corral.move"
"""A container's label: `no` keeps it on its host, `always` moves it without its data."""
NETWORK_FILE_SYSTEMS = frozenset({"nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs", "lustre"})
MAX_OF_CONTAINER = 64
"""Volumes of one container that the scheduler follows."""
MAX_REMEMBERED = 512
"""Of one host."""
MAX_NAME = 255
"""Docker cannot create a volume with a longer one."""
_PLAIN = VolumeOptions()


def is_on_network(launch: LaunchConfig, name: str) -> bool:
    """Whether a named volume has the same data on every host."""
    return launch.volume_options.get(name, _PLAIN).options.get("type") in NETWORK_FILE_SYSTEMS


def local_volumes(launch: LaunchConfig) -> list[str]:
    """Return the named volumes whose data is on the host's disk and must not be left behind."""
    if not launch.data_volumes or launch.labels.get(MOVE_LABEL) == "always":
        return []
    return [
        name
        for name in launch.named_volumes[:MAX_OF_CONTAINER]
        if (launch.volume_options.get(name, _PLAIN).driver or launch.volume_driver or "local") == "local"
        if not is_on_network(launch, name) and len(name) <= MAX_NAME
    ]


def with_volumes_of(host: Host, row: Container) -> Host:
    """Return a host that remembers the volumes of a container."""
    names = local_volumes(row.launch)
    volumes = (*without_volumes(host, names).volumes, *((name, row.service_id or 0) for name in names))
    return msgspec.structs.replace(host, volumes=volumes[-MAX_REMEMBERED:])


def without_volumes(host: Host, names: Collection[str]) -> Host:
    """Return a host that has forgotten these volumes."""
    gone = set(names)
    return msgspec.structs.replace(host, volumes=tuple(each for each in host.volumes if each[0] not in gone))
