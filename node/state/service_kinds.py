"""The kinds of services and their properties, shared by commands, planners, DNS and the API."""

from collections.abc import Mapping

import msgspec

from node.model import LaunchConfig, ServiceConfig, ServiceKind
from node.model.casing import lowercase


class KindTraits(msgspec.Struct, frozen=True):
    """The properties of one kind of service."""

    label: str
    """The kind's name in messages."""
    has_containers: bool


KINDS: Mapping[ServiceKind, KindTraits] = {
    "service": KindTraits("service", has_containers=True),
    "dnsService": KindTraits("alias", has_containers=False),
    "externalService": KindTraits("external service", has_containers=False),
    "loadBalancerService": KindTraits("load balancer", has_containers=True),
}
NO_LAUNCH = LaunchConfig(image_uuid="")
"""Placeholder launch config for a service without containers."""
NO_IMAGE = "rancher/none"
"""Placeholder image of a service that starts no containers, and only groups others by a label selector."""


def has_no_image(launch: LaunchConfig) -> bool:
    """Whether the image is `rancher/none`, which clients write with and without `docker:`."""
    return lowercase(launch.image) in (NO_IMAGE, f"{NO_IMAGE}:latest")


def runs_containers(service: ServiceConfig) -> bool:
    """Return whether a service has containers of its own.

    A service without containers has the scale 0, and only the labels of its launch config are used.
    """
    return KINDS[service.kind].has_containers and not has_no_image(service.launch)


def labels_only(kind: ServiceKind, launch: LaunchConfig) -> LaunchConfig:
    """Return `launch` reduced to its labels and a placeholder image, for a service that runs no containers."""
    return LaunchConfig(image_uuid=f"docker:{NO_IMAGE}" if KINDS[kind].has_containers else "", labels=launch.labels)
