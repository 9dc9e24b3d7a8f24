"""Commands for machines at cloud providers."""

from node.commands.command import Command
from node.model import MachineInstance, MachineSpec, MachineState, SealedSecret


class CreateMachine(Command, MachineSpec, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Note the wish; the leader calls the provider."""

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
    """Only forget it: what is at the provider is the administrator's from now on."""


class ClaimMachine(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Take the one right to call `create`, and make the machine's join token."""

    BY = "leader"

    id: int
    token_uuid: str
    token_id: str
    secret_hash: bytes
    expires: int
    quiet_ms: int
    """How long the call may be on its way."""


class ReportMachine(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """What has become of a machine; refused if its state is not `before` any more."""

    BY = "leader"

    id: int
    before: MachineState
    state: MachineState
    message: str = ""
    quiet_after: int = 0
    instance: MachineInstance | None = None
