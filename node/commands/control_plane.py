"""Commands by which the hosts of an environment keep its control plane of Kubernetes."""

from node.commands.command import Command
from node.model import ControlHost, SealedSecret


class AddControlPlane(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host has made the authorities; if two do so at once, the second is refused."""

    BY = "host"
    SINCE = 4

    uuid: str
    environment_id: int
    secret: SealedSecret


class SetControlHosts(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host changes the control hosts; refused if another was faster."""

    BY = "host"
    SINCE = 4

    id: int
    revision: int
    """The one that the host has seen."""
    hosts: tuple[ControlHost, ...]
