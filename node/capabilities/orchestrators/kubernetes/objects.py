"""What Corral reads of the objects of Kubernetes.  Pure."""

from typing import Any

import msgspec


class KubeOwner(msgspec.Struct, frozen=True):
    """What has made an object; a `controller` makes it again."""

    kind: str
    controller: bool = False


class KubeMetadata(msgspec.Struct, frozen=True, rename="camel"):
    """What all objects have."""

    name: str = ""
    namespace: str = ""
    uid: str = ""
    resource_version: str = ""
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}
    owner_references: tuple[KubeOwner, ...] = ()
    deletion_timestamp: str | None = None


class KubeSpec(msgspec.Struct, frozen=True, rename="camel"):
    """The first two are a Node's, the third a Pod's, the last a Lease's."""

    unschedulable: bool = False
    taints: tuple[dict[str, Any], ...] = ()
    volumes: tuple[dict[str, Any], ...] = ()
    renew_time: str | None = None


class KubeCondition(msgspec.Struct, frozen=True):
    """One fact about a Node or a Pod."""

    type: str
    status: str
    message: str = ""


class KubeStatus(msgspec.Struct, frozen=True):
    """How an object stands."""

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
        """Its name, after that of its namespace."""
        return f"{self.metadata.namespace}/{self.metadata.name}".lstrip("/")


class KubeList(msgspec.Struct, frozen=True):
    """The answer for a collection."""

    items: tuple[KubeObject, ...] | None = None
