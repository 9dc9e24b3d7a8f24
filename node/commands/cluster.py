"""Raft log commands about the cluster itself."""

from node.commands.command import Command
from node.model import OverlayMode
from protocol.ids import NodeId


class InitCluster(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Create the cluster record and the environment `Default` (id 5). This is every cluster's first command."""

    SUBMITTED_BY = "leader"

    cluster_id: str
    ca: bytes
    """The cluster's CA certificate, in DER."""
    environment_uuid: str = "adminProject"
    overlay_network: str = "10.42.0.0/16"
    overlay_mode: OverlayMode = "wireguard"
    overlay_subnet_bits: int = 24
    """Prefix length of each host's own subnet inside `overlay_network`."""
    open_access: bool = False
    """Whether access control is off, so that the API needs no authentication."""
    feature_level: int
    """The format with which the log begins. Every later release reads this field."""


class MigrateState(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """The barrier of an upgrade: from this entry on, the log has the format `level`. Every later release reads it."""

    SUBMITTED_BY = "leader"

    level: int


class SetSetting(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Set a setting, or go back to its default (`value` None)."""

    SUBMITTED_BY = "user"

    name: str
    value: str | None


class PurgeRows(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Permanently delete rows that were marked `removed` long enough ago."""

    SUBMITTED_BY = "leader"

    rows: tuple[tuple[str, int], ...]
    """(table, id) pairs."""


class RewindTimers(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Let the timers of rows begin now if they begin in the future, as they do after the clock was set back."""

    SUBMITTED_BY = "leader"

    rows: tuple[tuple[str, int], ...]
    """(table, id) pairs."""


class SealCaKey(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Store a copy of the CA key that only `node` can decrypt, or delete it (`sealed` None)."""

    SUBMITTED_BY = "host"

    node: NodeId
    sealed: bytes | None
    ca_step: int = 0
    """The CA rotation counter (`Cluster.ca_step`) when the key was read. The command is refused if it has changed."""
