"""The command that writes the audit log."""

from node.commands.command import Command
from node.model import AuditEntry
from protocol.ids import NodeId


class RecordAudit(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Append a host's entries to the audit log, ignoring duplicates.  Without entries, only drop expired ones."""

    SUBMITTED_BY = "host"

    node: NodeId = NodeId("")
    """The node id of the host that recorded the entries; may be empty if there are none."""
    entries: tuple[AuditEntry, ...] = ()
