"""Partial schemas of Kubernetes API objects, with only the fields that Corral reads. Pure."""

from typing import Any

import msgspec


class KubeOwner(msgspec.Struct, frozen=True):
    """An entry of `ownerReferences`; an owner that is a `controller` recreates the object."""

    kind: str
    controller: bool = False


class KubeMetadata(msgspec.Struct, frozen=True, rename="camel"):
    """An object's `metadata`."""

    name: str = ""
    namespace: str = ""
    uid: str = ""
    resource_version: str = ""
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}
    owner_references: tuple[KubeOwner, ...] = ()
    deletion_timestamp: str | None = None


class KubeSpec(msgspec.Struct, frozen=True, rename="camel"):
    """An object's `spec`: `unschedulable` and `taints` of a Node, `volumes` of a Pod, `renew_time` of a Lease.

    The other fields are those of a PersistentVolume.
    """

    unschedulable: bool = False
    taints: tuple[dict[str, Any], ...] = ()
    volumes: tuple[dict[str, Any], ...] = ()
    renew_time: str | None = None
    claim_ref: KubeMetadata | None = None
    host_path: dict[str, Any] | None = None
    node_affinity: dict[str, Any] = {}


class KubeCondition(msgspec.Struct, frozen=True):
    """An entry of a Node's or Pod's `status.conditions`."""

    type: str
    status: str
    message: str = ""


class KubeStatus(msgspec.Struct, frozen=True):
    """An object's `status`."""

    conditions: tuple[KubeCondition, ...] = ()


class KubeObject(msgspec.Struct, frozen=True):
    """An object of any kind."""

    metadata: KubeMetadata
    spec: KubeSpec = KubeSpec()
    status: KubeStatus = KubeStatus()

    @property
    def is_ready(self) -> bool:
        """Whether a Node or a Pod is Ready."""
        return any(each.type == "Ready" and each.status == "True" for each in self.status.conditions)

    @property
    def title(self) -> str:
        """`namespace/name`, or only the name of a cluster-scoped object."""
        return f"{self.metadata.namespace}/{self.metadata.name}".lstrip("/")


class KubeList(msgspec.Struct, frozen=True):
    """The response to a list request."""

    items: tuple[KubeObject, ...] | None = None
