"""Commands about the cluster itself."""

from node.commands.command import Command
from node.model import OverlayMode
from protocol.ids import NodeId


class InitCluster(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """The first entry of every cluster: makes the cluster record and environment 5, `Default`."""

    BY = "leader"

    cluster_id: str
    ca: bytes
    environment_uuid: str = "adminProject"
    overlay_network: str = "10.42.0.0/16"
    overlay_mode: OverlayMode = "wireguard"
    overlay_subnet_bits: int = 24
    open_access: bool = False
    feature_level: int = 1
    """The feature level of the first host's release: there is no other host yet."""


class RaiseFeatureLevel(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Raise the cluster's feature level, once every host has reported that it supports the new one."""

    BY = "leader"

    level: int
    hosts: tuple[int, ...]
    """The hosts that reported it; refused if another one has joined."""


class SetSetting(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Set a setting, or go back to its default (`value` None)."""

    BY = "people"

    name: str
    value: str | None


class PurgeRows(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Planner: drop rows that were `removed` long enough ago."""

    BY = "leader"

    rows: tuple[tuple[str, int], ...]
    """(table, id) pairs."""


class SealCaKey(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Store a copy of the CA key that only `node` can decrypt, or delete it (`sealed` None)."""

    BY = "host"

    node: NodeId
    sealed: bytes | None
    ca_step: int = 0
    """`Cluster.ca_step` of the state that the key is from."""
