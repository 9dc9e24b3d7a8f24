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
from node.ports import Connection, Offload, StreamingEngine
from node.replica_ports import Replica

SNAPSHOT_REQUEST_PREFIX = b"snapshots "
"""Prefix of the requests for etcd snapshots, which a host serves without a keeper; see `kubernetes.snapshots`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeeperDependencies:
    """The services and settings that the node provides to a keeper."""

    replica: Replica
    """This host's copy of the replicated cluster state; also submits changes to it."""
    engine: StreamingEngine
    folder: Path
    """The keeper's private directory, readable by root only; it is deleted after `Keeper.remove`."""
    ask: Callable[[Host, bytes], Awaitable[bytes]]
    """Calls `Keeper.answer` on a host of the environment and returns the response; raises OrchestratorError."""
    seal_private: bytes = field(repr=False)
    """This host's private key, which decrypts the keys of its environment's secrets."""
    now_ms: Callable[[], int]
    rng: Random
    offload: Offload
    """Runs a blocking function in a worker thread."""
    is_current: Callable[[], bool] = lambda: True
    """Whether the replica has caught up since the node started."""


class Keeper(Protocol):
    """Keeps one orchestrator alive on this host.  Each call may raise OrchestratorError or EngineError."""

    async def step(self, state: State, host: Host) -> OrchestratorStatus:
        """Reconcile once, and return the orchestrator's status on this host.

        Called after changes of environments and hosts, and on a timer, even while `state` is outdated or the cluster is
        paused after a restore. The call is cancelled when the host leaves.

        Two operations wait on the returned status. A drain of the host counts as done once `phase` is not `starting`.
        `node leave` waits until the deactivated host no longer reports `is_control`, which means that it holds the
        orchestrator's data.
        """

    async def fence(self) -> None:
        """Keep this host's workloads from running, and delete nothing; see node.membership.fence.

        Called repeatedly instead of `step` while the host is fenced. The next `step` lets the workloads run again.
        """

    async def remove(self) -> None:
        """Take the orchestrator off this host, but leave the volumes of users; it may never have been set up.

        Also called without a daemon: neither this nor `make_keeper` may use `replica`, `ask` or `is_current`.
        """

    async def answer(self, asker: Host, payload: bytes) -> bytes:
        """Handle a request from a keeper or from the API of any host of the cluster; `payload` is untrusted."""

    async def contents(self) -> list[str]:
        """List user-created objects that removing the orchestrator would destroy: `service web`, `secret shop/db`.

        Called only on hosts whose status has `serves_api`. The list covers workloads and data, but not objects that
        Corral or the orchestrator has created. It need not be complete: the first few names are enough.
        """

    def connect(self) -> AbstractAsyncContextManager[Connection]:
        """Open a connection to the orchestrator's API, over which the caller speaks plain HTTP/1.1.

        For Swarm this is Docker's API, with root privileges. For Kubernetes it is an apiserver, which accepts the
        connection as its front proxy and so trusts the user named in the request headers.
        """
