"""The interface of a keeper: the reconciler that runs one orchestrator (Kubernetes or Swarm) on one host.

node.capabilities.orchestrators.part drives it. Each orchestrator has a module `keeper` with a function `make_keeper`.
"""

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Protocol

from node.model import Host, OrchestratorStatus, State
from node.ports import Connection, Offload, Replica, StreamingEngine

SNAPSHOT_REQUEST_PREFIX = b"snapshots "
"""Prefix of the requests for etcd snapshots, which a host serves without a keeper; see `kubernetes.snapshots`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeeperDependencies:
    """The services and settings that the node provides to a keeper."""

    replica: Replica
    engine: StreamingEngine
    folder: Path
    """The keeper's private directory, readable by root only; it is deleted after `Keeper.remove`."""
    ask: Callable[[Host, bytes], Awaitable[bytes]]
    """Calls `Keeper.answer` on a host of the environment and returns the response; raises OrchestratorError."""
    seal_private: bytes = field(repr=False)
    now_ms: Callable[[], int]
    rng: Random
    offload: Offload
    is_current: Callable[[], bool] = lambda: True
    """Whether the replica has caught up since the node started."""


class Keeper(Protocol):
    """Keeps one orchestrator alive on this host.  Each call may raise OrchestratorError or EngineError."""

    async def step(self, state: State, host: Host) -> OrchestratorStatus:
        """Reconcile once, and return the orchestrator's status on this host.

        Called after changes of environments and hosts, and on a timer; also with a stale or a paused state. It is
        cancelled when the host leaves. A drain counts as done once the phase is not `starting`, and `node leave` waits
        until an inactive host has given up `is_control`.
        """

    async def remove(self) -> None:
        """Take the orchestrator off this host, but leave the volumes of users; it may never have been set up.

        Also called without a daemon: neither this nor `make_keeper` may use `replica`, `ask` or `is_current`.
        """

    async def answer(self, asker: Host, payload: bytes) -> bytes:
        """Handle a request from a keeper or from the API of any host of the cluster; `payload` is untrusted."""

    async def contents(self) -> list[str]:
        """Name what users have in the orchestrator, and would lose with it: `service web`, `secret shop/db`.

        Called where `serves_api` is true.  Workloads and data count, what Corral or the orchestrator has made does
        not.  The first few names are enough.
        """

    def connect(self) -> AbstractAsyncContextManager[Connection]:
        """Connect to the orchestrator's API, for plain HTTP/1.1: as root to Docker, as front proxy to Kubernetes."""
