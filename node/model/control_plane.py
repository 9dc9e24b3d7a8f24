"""Rows of an environment's Kubernetes control plane: its certificate authorities, and the hosts that run it."""

from typing import Literal

import msgspec

from node.model.row import Row
from node.model.secret_purposes import control_plane_purpose
from node.model.secrets import SealedSecret

SYSTEM_STACK = "kubernetes"
"""In an environment that has chosen Kubernetes, the stack that runs its control plane."""
ControlStep = Literal["founding", "learning", "started", "voting", "member", "gone"]
"""`founding`: it starts the first etcd.  A later host is `learning` once etcd expects it.  Both have `started`
with data, are `voting` while the other programs start, also in an upgrade, and then a `member`.  `gone`: etcd has
removed it, and it has yet to drop its data."""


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
    """Tells this membership from earlier and later ones of the host; its folder has it too."""
    step: ControlStep
    since: int
    """When it was chosen, or has begun to vote."""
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
    """The authorities and keys; None: the last host that could read them has left."""
    hosts: tuple[ControlHost, ...] = ()
    """Empty only while there has never been an etcd with data."""
    revision: int = 0
    """Counts the changes of `hosts`."""
    recovery: EtcdRecovery | None = None
    """The latest one."""

    @property
    def epoch(self) -> int:
        """Grows with each recovery; a time and no count, since a restored state forgets recoveries."""
        return self.recovery.at if self.recovery else 0

    @property
    def secret_purpose(self) -> str:
        return control_plane_purpose(self.uuid)
