"""Commands that replace the cluster's CA, and that let a host without a valid certificate return."""

from node.commands.command import Command
from node.model import NextCa
from protocol.ids import NodeId


class RotateCa(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Begin to replace the CA, unless that is under way."""

    BY = "people"

    without: tuple[int, ...] = ()
    """Hosts not to wait for."""


class AnnounceCa(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Leader: this is the next CA.  It needs no RotateCa if the key of the present one is lost."""

    BY = "leader"

    step: int
    next: NextCa


class ReportCaStep(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host has done what a step of the rotation asks, and has that on its disk."""

    BY = "host"

    node: NodeId
    step: int
    key: bytes
    """The digest of the public key in its certificate."""


class FinishCaStep(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Leader: go on to the next phase; refused while it waits for a host."""

    BY = "leader"

    step: int


class ReadmitHost(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """For a while, a host may get a certificate without showing a valid one."""

    BY = "people"

    id: int
