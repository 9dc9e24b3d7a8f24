"""Rows of an environment's Kubernetes control plane: its certificate authorities, and the hosts that run it."""

from typing import Literal

import msgspec

from node.model.row import Row
from node.model.secret_purposes import control_plane_purpose
from node.model.secrets import SealedSecret

SYSTEM_STACK = "kubernetes"
"""In an environment that has chosen Kubernetes, the stack that runs its control plane."""
ControlStep = Literal["founding", "learning", "started", "voting", "member", "gone"]
"""How far a host has come in joining or leaving the control plane.

The first host begins at `founding`, and every later host at `learning`. Both then go through `started` and `voting` to
`member`. An upgrade takes a `member` back to `voting` for a while. Any step can be followed by `gone`.

- `founding`: the host is to start the first member of a new etcd cluster.
- `learning`: the existing etcd cluster has added the host as a learner (a non-voting member), and waits for it.
- `started`: the host's etcd has started and has data on disk, but is not yet known to vote.
- `voting`: the host's etcd votes, and the other Kubernetes components on the host are starting.
- `member`: etcd and the other components run, and the host's API server has become ready.
- `gone`: etcd has removed the host. The host deletes its etcd data, and then its entry is dropped.
"""


class KubernetesRelease(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Which images a control host runs."""

    version: str
    """Such as `1.34.3`."""
    image_prefix: str
    etcd_tag: str


class ControlHost(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A host that runs etcd and the programs of the control plane, or is on its way in or out."""

    host_id: int
    token: str
    """Distinguishes this membership from the host's earlier and later ones. It is also stored with the host's data."""
    step: ControlStep
    since: int
    """When the host was chosen or began to vote, in epoch milliseconds."""
    release: KubernetesRelease


class EtcdRecovery(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A user's request that one host start a new etcd cluster, and that all hosts move their etcd data aside."""

    at: int
    host_id: int
    snapshot: str = ""
    """The snapshot to restore; empty to continue from the host's own data."""
    holder_id: int = 0
    """The host that has the snapshot."""


class ControlPlane(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The Kubernetes control plane of one environment.

    It exists only while the environment uses Kubernetes, and the API does not show it.
    """

    environment_id: int
    secret: SealedSecret | None = None
    """The encrypted CAs and keys of Kubernetes; None if the last host that could decrypt them has left."""
    hosts: tuple[ControlHost, ...] = ()
    """Empty only while there has never been an etcd with data."""
    revision: int = 0
    """Counts the changes of `hosts`."""
    recovery: EtcdRecovery | None = None
    """The latest request to recover etcd; None if there has been none."""

    @property
    def epoch(self) -> int:
        """The time of the latest etcd recovery in epoch milliseconds, or 0 if there was none.

        A counter would not always grow, since a state restored from a backup forgets recoveries.
        """
        return self.recovery.at if self.recovery else 0

    @property
    def secret_purpose(self) -> str:
        """The associated data with which `secret` is encrypted."""
        return control_plane_purpose(self.uuid)
