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
    """Announce the next CA.  No RotateCa is needed first if the key of the current CA is lost."""

    BY = "leader"

    step: int
    next: NextCa


class ReportCaStep(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report that a host has completed a step of the CA rotation and saved the result to disk."""

    BY = "host"

    node: NodeId
    step: int
    key: bytes
    """The digest of the public key in its certificate."""


class FinishCaStep(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Advance the CA rotation to its next phase; refused while it waits for a host."""

    BY = "leader"

    step: int


class ReadmitHost(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Allow a host, for a limited time, to get a new certificate without presenting a valid one."""

    BY = "people"

    id: int
