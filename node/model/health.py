"""Configuration and results of container health checks."""

from typing import Literal

import msgspec

INTERVAL, RESPONSE_TIMEOUT, REINITIALIZING_TIMEOUT = 2000, 2000, 60_000
"""Defaults for a health check, in milliseconds, as in Rancher."""

HealthStrategy = Literal["none", "recreate", "recreateOnQuorum"]
"""What to do with an unhealthy container of a service.

`none` leaves the container alone, and `recreate` replaces it. `recreateOnQuorum` replaces it only if enough other
containers of the service are healthy; see `Quorum`.
"""


class Quorum(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Settings of the strategy `recreateOnQuorum`."""

    quorum: int = 1
    """How many other containers of the service must be healthy."""


class HealthCheck(
    msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, rename="camel", omit_defaults=True
):
    """The v1 API's instanceHealthCheck, names as there; times in milliseconds."""

    port: int
    request_line: str = ""
    """Such as `GET /ping HTTP/1.0`; empty: it is enough that the port accepts a connection."""
    interval: int | None = None
    response_timeout: int | None = None
    healthy_threshold: int = 2
    """Good answers in a row that make a container healthy."""
    unhealthy_threshold: int = 3
    initializing_timeout: int | None = None
    """How long a new container may take to become healthy; None: as long as it needs."""
    reinitializing_timeout: int | None = None
    """How long a restarted container may take to become healthy; None means REINITIALIZING_TIMEOUT."""
    strategy: HealthStrategy = "recreate"
    recreate_on_quorum_strategy_config: Quorum | None = None
    name: str | None = None

    @property
    def every(self) -> float:
        """Seconds from one check to the next."""
        return (self.interval or INTERVAL) / 1000

    @property
    def response_timeout_seconds(self) -> float:
        """Seconds that a container has to answer."""
        return (self.response_timeout or RESPONSE_TIMEOUT) / 1000

    @property
    def reinitializing_timeout_seconds(self) -> float:
        """Seconds that a container has to become healthy after a restart."""
        return (self.reinitializing_timeout or REINITIALIZING_TIMEOUT) / 1000


class Health(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The results from the hosts that check a container's health, since the container last started."""

    starts: int = 0
    """The container's start count to which these results apply."""
    state: Literal["initializing", "reinitializing", "healthy", "unhealthy"] = "initializing"
    verdicts: dict[str, bool] = {}
    """Id of an observing host → whether it finds the container healthy."""
    why: str = ""
    """What the latest unhealthy verdict was about."""


EngineHealth = Literal["", "starting", "healthy", "unhealthy"]
"""What a container engine says of a container that runs; empty: its image has no HEALTHCHECK."""

ServiceHealth = Literal["", "initializing", "degraded", "unhealthy", "started-once"]
"""A service's health, aggregated from its containers; empty if it adds nothing to the service's state."""
