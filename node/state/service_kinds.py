"""What kinds of services there are, and what each has: read by commands, planners, names and the API alike."""

from collections.abc import Mapping

import msgspec

from node.model import LaunchConfig, ServiceKind


class KindTraits(msgspec.Struct, frozen=True):
    """One kind."""

    label: str
    """What people call it."""
    has_containers: bool


KINDS: Mapping[ServiceKind, KindTraits] = {
    "service": KindTraits("service", has_containers=True),
    "dnsService": KindTraits("alias", has_containers=False),
    "externalService": KindTraits("external service", has_containers=False),
    "loadBalancerService": KindTraits("load balancer", has_containers=True),
}
NO_LAUNCH = LaunchConfig(image_uuid="")
"""The launch config of what has no containers."""
