"""Commands with which the hosts of an environment manage its Kubernetes control plane.

An environment is an isolated set of hosts. Its control hosts run etcd and the Kubernetes control plane, as services of
the system stack, which Corral manages and users cannot change.
"""

from node.commands.command import Command
from node.model import ControlHost, LaunchConfig, SealedSecret
from protocol.ids import NodeId


class AddControlPlane(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Store the CAs that a host generated for Kubernetes; if two hosts race, the second is refused."""

    SUBMITTED_BY = "host"

    uuid: str
    environment_id: int
    secret: SealedSecret
    """The CAs and their keys, encrypted."""


class SetControlHosts(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace the list of hosts that run etcd and the control plane; refused if `revision` is outdated."""

    SUBMITTED_BY = "host"

    id: int
    revision: int
    """The revision of the control plane record `id` as the sender read it."""
    hosts: tuple[ControlHost, ...]


class RecoverEtcd(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Recover etcd, optionally from a snapshot, on one host, which becomes the only control host."""

    SUBMITTED_BY = "user"

    host_id: int
    epoch: int
    """The timestamp of the previous recovery as the sender read it; 0 if there was none.

    The command is refused if another recovery has begun since.
    """
    snapshot: str = ""
    """The name of the snapshot to restore; empty continues from the host's own etcd data."""
    holder_id: int = 0
    """Id of the host that has the snapshot."""


class KeepSystemServices(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Set the system stack's services on the host `node` to `services`, which are keyed by name.

    The host sends this once it has written the files that they need.
    """

    SUBMITTED_BY = "host"

    uuid: str
    """Uuid for the stack if it must be created; the uuids of new services are derived from it."""
    node: NodeId
    services: dict[str, LaunchConfig] = {}
