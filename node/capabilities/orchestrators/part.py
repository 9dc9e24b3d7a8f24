"""Runs the keeper (per-host reconciler) of the environment's orchestrator, Kubernetes or Swarm, and reports its status.

Level-triggered. A file records which orchestrator this host was set up for. When the environment chooses another, the
old orchestrator is removed from the host first.
"""

import importlib
import logging
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractAsyncContextManager, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from math import inf
from pathlib import Path
from random import Random, SystemRandom
from typing import cast

import msgspec
import trio
from msgspec.structs import replace

from node.capabilities.orchestrators.keeper import SNAPSHOT_REQUEST_PREFIX, Keeper, KeeperDependencies
from node.commands import ReportOrchestrator
from node.consensus.driver import Consensus
from node.model import MAX_STATUS_MESSAGE, Host, OrchestratorStatus, RefusedError, State, host_of_node
from node.parts import Part
from node.peers.link import Link
from node.peers.rpc import BYTES, PeerCaller, Rpc, RpcError
from node.ports import Connection, EngineError, Offload, OrchestratorError, StreamingEngine
from node.replica_ports import Unavailable
from node.runtime.error_groups import first_error
from node.runtime.wakeup import Wakeup
from node.store.files import write_private
from protocol.ids import NodeId
from protocol.messages import Kind
lazy from node.capabilities.orchestrators.kubernetes.snapshots import handle_snapshot_request

STEP_INTERVALS = {"starting": 0.5, "ready": 3.0, "problem": 3.0}
"""Most seconds between two steps (reconciliation passes), by the `phase` that the previous step reported."""
POD_DATA_REPORT_INTERVAL = 15.0
"""Least time between a report and one that changes only the data of pods, in seconds."""
MIN_STEP_INTERVAL, BACKOFF_FRACTION = 0.1, 0.25
"""After a status change, steps run more often, since changes come in bursts.

The interval is BACKOFF_FRACTION of the time since that change, but at least MIN_STEP_INTERVAL seconds.
"""
IDLE = 600.0
"""Seconds between two steps while this host has no orchestrator."""
STEP_TIMEOUT = 600.0
REMOVE_TIMEOUT = 120.0
FOLDER = "orchestrator"
"""Name of the keeper's folder within the data folder."""
ASK_TIMEOUT = 60.0
CONTENTS = b"contents"
"""The request payload that asks a keeper to list user-created objects; see `Orchestrator.contents`."""
CONTENTS_TIMEOUT = 20.0
MAX_CONTENTS = 20
"""Most object names in the response to CONTENTS."""
_HALT_PENDING = "Swarm and Kubernetes are not checked yet"

log = logging.getLogger("corral.orchestrator")


ASK_KEEPER = Rpc(Kind.ORCHESTRATOR, BYTES, BYTES, timeout=ASK_TIMEOUT, errors=(OrchestratorError, EngineError))
"""The RPC for requests to another host's keeper.

It carries raw bytes, since each keeper has its own formats and is imported only when it is used.
"""


def _import_keeper(name: str, outside: KeeperDependencies) -> Keeper:
    keeper: Keeper = importlib.import_module(f"node.capabilities.orchestrators.{name}.keeper").make_keeper(outside)
    return keeper


@dataclass(slots=True, eq=False)
class Orchestrator:
    """Sets up, reconciles and removes Kubernetes or Swarm on this host, as its environment has chosen."""

    me: NodeId
    consensus: Consensus
    """This node's access to Raft: reads the replicated state and submits changes to it."""
    engine: StreamingEngine
    link: Link
    """The connections to the other nodes."""
    folder: Path
    seal_private: bytes = field(repr=False)
    """This host's private key, which decrypts the keys of its environment's secrets."""
    now_ms: Callable[[], int]
    rng: Random
    offload: Offload
    make_keeper: Callable[[str, KeeperDependencies], Keeper] = _import_keeper
    is_fenced: Callable[[], bool] = lambda: False
    """Whether the cluster has replaced this host, which must then run no workloads."""
    _keeper: Keeper | None = None
    _choice: str | None = None
    """What this host is set up for; None until the file is read."""
    _has_left: bool = False
    _is_fencing: bool = False
    _why_not_halted: str | None = _HALT_PENDING
    _stepping: trio.CancelScope = field(default_factory=trio.CancelScope)
    _lock: trio.Lock = field(default_factory=trio.Lock)
    _wakeup: Wakeup = field(default_factory=Wakeup)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "orchestrator",
            self.run,
            wakes_on=("environments", "hosts", "control_planes", "fence"),
            wake=self._wake,
            handlers=ASK_KEEPER.serve(self._handle_request),
            why_not_halted=lambda: self._why_not_halted,
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Step the keeper and report its status until cancelled."""
        task_status.started()
        changed_at = -inf
        while True:
            async with self._lock:
                state = self.consensus.state
                host = None if self._has_left else host_of_node(state, self.me)
                status, self._stepping = None, trio.CancelScope()
                self._is_fencing = self.is_fenced() and not self._has_left
                with self._stepping:
                    if self._is_fencing:
                        await self._fence()
                        continue
                    self._why_not_halted = _HALT_PENDING
                    status = None if host is None else await self._step(state, host)
            wait = IDLE if status is None else STEP_INTERVALS[status.phase]
            is_member = not (self._has_left or self.is_fenced())
            if host and is_member and _is_report_due(status, host.orchestrator, trio.current_time() - changed_at):
                wait = min(wait, STEP_INTERVALS["problem"])
                with suppress(RefusedError, Unavailable):
                    await self.consensus.submit(ReportOrchestrator(node=self.me, status=status), timeout=3.0)
                    changed_at = trio.current_time()
            if status is not None and status.phase != "problem":
                wait = min(wait, max(MIN_STEP_INTERVAL, BACKOFF_FRACTION * (trio.current_time() - changed_at)))
            await self._wakeup.wait(at_most=wait, min_interval=0.1)

    async def remove_all(self) -> None:
        """Remove the orchestrator for good, because this host is leaving the cluster; raises EngineError."""
        self._has_left = True
        self._stepping.cancel()
        async with self._lock:
            try:
                await self._remove()
            except* (OrchestratorError, EngineError, OSError) as errors:
                raise EngineError("failed", str(first_error(errors))) from None

    async def ask(self, host: Host, payload: bytes) -> bytes:
        """Send a request to a host's keeper and return the response; raises OrchestratorError."""
        try:
            return await ASK_KEEPER.call(self.link, host.node, payload)
        except RpcError as error:
            raise OrchestratorError(f"host {host.name}: {error}") from None

    async def contents(self, environment_id: int) -> list[str]:
        """List some user-created objects in an environment's orchestrator, such as `service web`.

        The list is empty if no host holds the orchestrator's data. Raises OrchestratorError if no host can answer.
        """
        hosts = [each for each in self.consensus.state.hosts.values() if each.environment_id == environment_id]
        statuses = [(each, each.orchestrator) for each in hosts if each.removed is None and each.orchestrator]
        if not any(status.is_control for _, status in statuses):
            return []
        why = "no host serves its API"
        with trio.move_on_after(CONTENTS_TIMEOUT):
            for host in (each for each, status in statuses if each.up and status.serves_api):
                try:
                    why = f"host {host.name} does not answer"
                    return msgspec.json.decode(await self.ask(host, CONTENTS), type=list[str])
                except (OrchestratorError, msgspec.DecodeError) as error:
                    why = str(error)
        raise OrchestratorError(why)

    def connect(self, name: str) -> AbstractAsyncContextManager[Connection]:
        """Connect to the orchestrator's API; raises OrchestratorError or EngineError.

        `name` is `kubernetes` or `swarm`, and must be the orchestrator that this host runs.
        """
        # A request that was authorized for one API must never reach the other.
        if (self._choice or "").partition(" ")[0] != name:
            raise OrchestratorError(f"{name[:20]} is not set up on this host yet")
        return self._running().connect()

    async def _handle_request(self, caller: PeerCaller, payload: bytes) -> bytes:
        if payload == CONTENTS:
            return msgspec.json.encode((await self._running().contents())[:MAX_CONTENTS])
        if payload.startswith(SNAPSHOT_REQUEST_PREFIX):
            return cast(bytes, await self.offload(handle_snapshot_request, self.folder, payload))
        return await self._running().answer(caller.host(self.consensus.state), payload)

    def _running(self) -> Keeper:
        if self._keeper is None:
            raise OrchestratorError("neither Kubernetes nor Swarm is set up on this host yet")
        return self._keeper

    async def _step(self, state: State, host: Host) -> OrchestratorStatus | None:
        before = host.orchestrator or OrchestratorStatus(phase="starting")
        status: OrchestratorStatus | None = before
        try:
            with _limited(STEP_TIMEOUT, "a step"):
                status = await self._follow(state, host)
        except* (OrchestratorError, EngineError, OSError) as errors:
            message = str(first_error(errors))[:MAX_STATUS_MESSAGE]
            if message != before.message:
                log.warning("%s", message)
            status = replace(before, phase="problem", message=message)
        except* (RefusedError, Unavailable) as errors:
            log.debug("the step is repeated: %s", first_error(errors))
        return status

    def _wake(self) -> None:
        if self.is_fenced() and not self._is_fencing:
            self._stepping.cancel()  # Without a majority, a step can hang for minutes.
        self._wakeup.set()

    async def _fence(self) -> None:
        """Halt the workloads, and wait until it is time to check for new ones."""
        try:
            if choice := self._read_choice():
                with _limited(REMOVE_TIMEOUT, "fencing"):
                    await self._load(choice).fence()
            self._why_not_halted = None
        except* (OrchestratorError, EngineError, OSError) as errors:
            self._why_not_halted = f"cannot halt Swarm or Kubernetes: {first_error(errors)}"
            log.error("workloads may still run on this fenced host: %s", first_error(errors))
        await trio.sleep(STEP_INTERVALS["problem"])

    async def _follow(self, state: State, host: Host) -> OrchestratorStatus | None:
        environment = state.environments[host.environment_id]
        wanted = "" if environment.orchestration == "cattle" else f"{environment.orchestration} {environment.chosen_at}"
        if self._read_choice() != wanted:
            # An old state, or that of a backup, may not know the choice that runs here.
            if not self.consensus.is_current or state.cluster.is_paused:
                return OrchestratorStatus(phase="starting", message="waits for the cluster's current state")
            name, _, chosen_at = self._read_choice().partition(" ")
            if int(chosen_at or 0) > environment.chosen_at:  # As after the restore of a backup.
                try_ = "restore a later backup, or give it up with `node leave --lose-data`"
                message = f"this host has a {name} that is newer than the cluster's state: {try_}"
                return OrchestratorStatus(phase="problem", message=message, is_control=True)  # It may have all data.
            await self._remove()
            if wanted:
                await self.offload(partial(_write_choice, self.folder, wanted))
                self._choice = wanted
        return await self._load(wanted).step(state, host) if wanted else None

    def _read_choice(self) -> str:
        if self._choice is None:
            file = self.folder / "choice"
            self._choice = file.read_text() if file.exists() else ""
        return self._choice

    async def _remove(self) -> None:
        if choice := self._read_choice():
            with _limited(REMOVE_TIMEOUT, f"removing {choice.partition(' ')[0]}"):
                await self._load(choice).remove()
            self._keeper = None
            await self.offload(partial(shutil.rmtree, self.folder))
            self._choice = ""

    def _load(self, choice: str) -> Keeper:
        if self._keeper is None:
            outside = KeeperDependencies(
                replica=self.consensus,
                engine=self.engine,
                folder=self.folder,
                ask=self.ask,
                seal_private=self.seal_private,
                now_ms=self.now_ms,
                rng=self.rng,
                offload=self.offload,
                is_current=lambda: self.consensus.is_current,
            )
            self._keeper = self.make_keeper(choice.partition(" ")[0], outside)
        return self._keeper


def _is_report_due(status: OrchestratorStatus | None, stored: OrchestratorStatus | None, waited: float) -> bool:
    """Whether to report `status`, `waited` seconds after the last report. Pods come and go, so their data can wait."""
    if status and stored and waited < POD_DATA_REPORT_INTERVAL:
        return replace(status, pod_data=stored.pod_data) != stored
    return status != stored


async def remove_stopped(data: Path, engine: StreamingEngine) -> None:
    """Remove the orchestrator from this host while the Corral daemon is stopped; raises EngineError.

    `data` is the daemon's data folder.
    """
    outside = (data / FOLDER, b"", lambda: time.time_ns() // 1_000_000, SystemRandom(), trio.to_thread.run_sync)
    await Orchestrator(NodeId(""), cast(Consensus, None), engine, cast(Link, None), *outside).remove_all()


@contextmanager
def _limited(seconds: float, what: str) -> Iterator[None]:
    with trio.move_on_after(seconds):
        yield
        return
    raise OrchestratorError(f"{what} has not ended within {seconds:.0f} s: see this host's log")


def _write_choice(folder: Path, choice: str) -> None:
    shutil.rmtree(folder, ignore_errors=True)  # A removal may have been cut off after the file was gone.
    folder.mkdir(mode=0o700, exist_ok=True)
    write_private(folder / "choice", choice.encode())
