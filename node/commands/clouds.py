"""Raft log commands for machines at cloud providers.

A machine is the cluster's record of a requested VM, and its instance is the VM at the provider. Once it runs, the VM
joins the cluster as a host.
"""

from node.commands.command import Command
from node.model import MachineInstance, MachineSpec, MachineState, SealedSecret


class CreateMachine(Command, MachineSpec, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Request a cloud machine; the leader then creates it at the provider."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "machines"

    uuid: str


class SetMachineKeys(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace a machine's credentials for the provider's API with the encrypted `secret`."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "machines"

    id: int
    secret: SealedSecret


class RemoveMachine(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Ask the leader to destroy a machine. Refused while the machine is still a host of the cluster."""

    SUBMITTED_BY = "user"

    id: int
    keeps_instance: bool = False
    """Whether to remove only the record, and leave the provider's instance to the administrator."""


class ClaimMachine(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record that the leader is about to create a machine's instance; refused if that was recorded before.

    Also creates the single-use token with which the VM joins, from `token_uuid` (the row's uuid), `token_id` (the
    token's public part), `secret_hash` and `expires` (epoch milliseconds).
    """

    SUBMITTED_BY = "leader"

    id: int
    token_uuid: str
    token_id: str
    secret_hash: bytes
    expires: int
    quiet_ms: int
    """Grace period, in milliseconds from now, for the new instance to appear in the provider's list of instances.

    Until the period ends, an instance that is missing from the list is assumed to be still under creation.
    """


class ReportMachine(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record the new state of a machine; refused if its state is no longer `before`."""

    SUBMITTED_BY = "leader"

    id: int
    before: MachineState
    state: MachineState
    message: str = ""
    quiet_after: int = 0
    """End of the grace period for the instance to appear in the provider's list, in epoch milliseconds.

    After this time, an instance that is missing from the list is assumed not to exist.
    """
    instance: MachineInstance | None = None
