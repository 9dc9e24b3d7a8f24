"""The cluster-wide record of the state: identity, overlay settings, and the progress of cluster operations."""

from typing import Literal

import msgspec

from node.model.authority import CaRotation
from node.model.key_rotations import KeyRotation
from node.model.self_upgrade import ClusterUpgrade
from node.model.state_backups import Restore, StateBackup
from protocol.ids import NodeId

OverlayMode = Literal["wireguard", "vxlan"]
MAX_ONSETS = 500
"""The most entries in `Cluster.onsets`."""
MAX_PROBLEM_KEY = 64
"""The longest key in `Cluster.onsets`, in characters."""


class ClusterRecovery(
    msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True
):
    """The record of the latest recovery, which formed a new Raft group after a quorum loss or from a backup."""

    generation: int
    """The index at which the group's log begins."""
    founder: NodeId
    """Its first voter."""
    given_up: dict[NodeId, str] = {}
    """The names of the nodes that this recovery and earlier ones have given up, oldest first."""


class Cluster(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The cluster's identity and settings, and its latest upgrade, recovery, backups and rotations."""

    id: str
    """32 hex digits."""
    ca: bytes
    """The CA certificate, DER."""
    created: int
    overlay_network: str = "10.42.0.0/16"
    overlay_mode: OverlayMode = "wireguard"
    overlay_subnet_bits: int = 24
    """Prefix length of each host's own subnet inside `overlay_network`."""
    open_access: bool = False
    """True while access control was turned off with `--access-control none`."""
    upgrade: ClusterUpgrade | None = None
    recovery: ClusterRecovery | None = None
    backups: tuple[StateBackup, ...] = ()
    """The latest ones, oldest first."""
    restore: Restore | None = None
    key_rotation: KeyRotation | None = None
    resealing: Literal["plain", "old key"] | None = None
    """Why the leader has to seal private texts again (node.state.texts): an earlier release has stored them plain, or a
    demoted host knows their key."""
    ca_rotation: CaRotation | None = None
    former_ca_holders: tuple[NodeId, ...] = ()
    """Nodes that may still know the current CA's private key, although their copy was dropped.

    Of the nodes that are no longer hosts, only one is listed.
    """
    onsets: dict[str, int] = {}
    """When each current problem began, in epoch milliseconds, by problem key.

    Only for problems whose start no row records; see node.capabilities.monitoring.plan.problems.
    """

    @property
    def ca_step(self) -> int:
        """A counter that grows with each phase of each CA rotation; 0 before the first."""
        return 0 if self.ca_rotation is None else self.ca_rotation.step

    @property
    def is_paused(self) -> bool:
        """Whether the cluster was restored from a backup and not resumed yet. Meanwhile no container is changed."""
        return self.restore is not None and self.restore.is_paused
