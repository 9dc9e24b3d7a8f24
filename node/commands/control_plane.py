"""Commands with which the hosts of an environment manage its Kubernetes control plane."""

from node.commands.command import Command
from node.model import ControlHost, LaunchConfig, SealedSecret
from protocol.ids import NodeId


class AddControlPlane(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Store the CAs that a host generated for Kubernetes; if two hosts race, the second is refused."""

    BY = "host"

    uuid: str
    environment_id: int
    secret: SealedSecret


class SetControlHosts(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace the list of hosts that run etcd and the control plane; refused if `revision` is outdated."""

    BY = "host"

    id: int
    revision: int
    """Revision of the row on which this change is based."""
    hosts: tuple[ControlHost, ...]


class RecoverEtcd(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Recover etcd, optionally from a snapshot, on one host, which becomes the only control host."""

    BY = "people"

    host_id: int
    epoch: int
    """The epoch of the control plane as the sender last saw it."""
    snapshot: str = ""
    holder_id: int = 0
    """Id of the host that has the snapshot."""


class KeepSystemServices(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Declare which services of the system stack a host runs; sent once their files are in place."""

    BY = "host"

    uuid: str
    """Uuid for the stack if it must be created; the uuids of new services are derived from it."""
    node: NodeId
    services: dict[str, LaunchConfig] = {}
