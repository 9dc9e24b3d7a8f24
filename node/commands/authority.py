"""Raft log commands that rotate the cluster's CA, and that let a host without a valid certificate return.

A rotation has three phases: hosts trust the new CA, get certificates from it, and drop the old CA. `step` is a counter
that grows with each phase of each rotation. A command whose `step` is not the current one is refused.
"""

from node.commands.command import Command
from node.model import NextCa
from protocol.ids import NodeId


class RotateCa(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Request a CA rotation, which the leader then starts.

    If a rotation is already running, no new rotation is requested; the hosts in `without` are still excluded from it.
    """

    SUBMITTED_BY = "user"

    without: tuple[int, ...] = ()
    """Ids of hosts that the rotation must not wait for, in addition to those that earlier commands named."""


class AnnounceCa(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Publish the new CA `next`, and begin the phase in which hosts add it to the CAs they trust.

    This normally follows a RotateCa, but needs none if the key of the current CA is lost.
    """

    SUBMITTED_BY = "leader"

    step: int
    next: NextCa


class ReportCaStep(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report that the host `node` has completed the current phase and saved the result to disk."""

    SUBMITTED_BY = "host"

    node: NodeId
    step: int
    key: bytes
    """The digest of the public key in the host's certificate."""


class FinishCaStep(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Advance the CA rotation to its next phase; refused while it waits for a host."""

    SUBMITTED_BY = "leader"

    step: int


class ReadmitHost(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Allow a host, for a limited time, to get a new certificate without presenting a valid one."""

    SUBMITTED_BY = "user"

    id: int
