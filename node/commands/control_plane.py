"""Commands by which the hosts of an environment keep its control plane of Kubernetes."""

from node.commands.command import Command
from node.model import ControlHost, LaunchConfig, SealedSecret
from protocol.ids import NodeId


class AddControlPlane(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host has made the authorities; if two do so at once, the second is refused."""

    BY = "host"

    uuid: str
    environment_id: int
    secret: SealedSecret


class SetControlHosts(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host changes the control hosts; refused if another was faster."""

    BY = "host"

    id: int
    revision: int
    """The one that the host has seen."""
    hosts: tuple[ControlHost, ...]


class RecoverEtcd(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Name the host that becomes the only control host, and its source."""

    BY = "people"

    host_id: int
    epoch: int
    """The one that the sender has seen."""
    snapshot: str = ""
    holder_id: int = 0


class KeepSystemServices(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host says which services of the system stack it runs, once their files are there."""

    BY = "host"

    uuid: str
    """For the stack, if that is missing; those of new services are derived from it."""
    node: NodeId
    services: dict[str, LaunchConfig] = {}
