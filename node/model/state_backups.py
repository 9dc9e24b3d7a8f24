"""Records of the backups of the cluster state, and of its latest restore.

Times are in epoch milliseconds.
"""

import msgspec

from protocol.ids import NodeId


class StateBackup(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A backup of the state, or an attempt at one."""

    at: int
    host: str
    place: str = ""
    """Where a scheduled backup was stored; empty for a backup that a user downloaded."""
    size_bytes: int = 0
    problem: str = ""
    """Why it has failed or is incomplete."""
    tries: int = 1
    """Scheduled attempts in a row that had a problem."""


class GivenUpHost(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A host of the backup that a restore has not kept, and where its daemon listened for peers."""

    node: NodeId
    name: str
    address: str
    peer_port: int


class Restore(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The latest restore of the cluster from a backup."""

    at: int
    is_paused: bool = False
    """Until an administrator resumes the cluster, no container is started, stopped, moved or removed."""
    given_up: tuple[GivenUpHost, ...] = ()
    """The hosts that must be off before the cluster is resumed. Empty afterwards."""
