"""Commands for machines at cloud providers."""

from node.commands.command import Command
from node.model import MachineInstance, MachineSpec, MachineState, SealedSecret


class CreateMachine(Command, MachineSpec, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Request a cloud machine; the leader then creates it at the provider."""

    BY = "people"
    MAKES = "machines"

    uuid: str


class SetMachineKeys(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace the keys with which the provider is called."""

    BY = "people"
    CHANGES = "machines"

    id: int
    secret: SealedSecret


class RemoveMachine(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Have a machine destroyed; refused while it has a host."""

    BY = "people"

    id: int
    keeps_instance: bool = False
    """Whether to remove only the record, and leave the provider's instance to the administrator."""


class ClaimMachine(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Claim the exclusive right to call the provider's `create` for a machine, and add its join token."""

    BY = "leader"

    id: int
    token_uuid: str
    token_id: str
    secret_hash: bytes
    expires: int
    quiet_ms: int
    """How long the `create` call may be in flight."""


class ReportMachine(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record the new state of a machine; refused if its state is no longer `before`."""

    BY = "leader"

    id: int
    before: MachineState
    state: MachineState
    message: str = ""
    quiet_after: int = 0
    """Time from which an empty instance list of the provider is trusted."""
    instance: MachineInstance | None = None
