"""Reports this host's addresses, hardware and versions to the cluster when they differ from its row in the state."""

import logging
from collections.abc import Callable
from dataclasses import dataclass, field

import msgspec
import trio

from node.capabilities.monitoring.machine import Hardware, Machine
from node.commands import ReportHost
from node.config import VERSION
from node.consensus.driver import Consensus
from node.membership.local_identity import LocalIdentity
from node.model import Host, HostFacts, RefusedError, host_of_node
from node.parts import Part
from node.plan.barrier import is_before_barrier
from node.ports import Engine, EngineError, EngineVersion
from node.replica_ports import Unavailable
from node.runtime.wakeup import Wakeup
from node.store.identity import Identity

REPORT_INTERVAL = 300.0
"""The longest time between two comparisons of this host's facts with its row, in seconds."""
REPORT_RETRY = 1.0
"""Seconds before a failed report is retried."""
CURRENT_POLL = 0.1
"""Seconds between checks, at startup, whether this node has caught up with the cluster state."""

log = logging.getLogger("corral.reporter")


@dataclass(slots=True, eq=False)
class HostReporter:
    """Sends a ReportHost command when something has changed."""

    identity: LocalIdentity
    consensus: Consensus
    engine: Engine
    overlay_facts: Callable[[], tuple[str, int]]
    """Returns kind and MTU of the overlay in use."""
    machine: Machine = field(default_factory=Machine)
    wakeup: Wakeup = field(default_factory=Wakeup)
    is_reported: trio.Event = field(default_factory=trio.Event)
    """Set after the first report: then the cluster counts this host as active."""
    is_leaving: Callable[[], bool] = lambda: False
    """Whether this host has asked to be removed: then its removal is not logged as an error."""
    _is_removed: bool = False

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("host facts", self.run, wakes_on=("hosts", "own address", "overlay"), wake=self.wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Report until cancelled."""
        task_status.started()
        while not self.consensus.is_current:  # Until then there may be no leader, or an old row to compare with.
            await trio.sleep(CURRENT_POLL)
        while True:
            wait = REPORT_INTERVAL
            try:
                await self._report()
            except (EngineError, RefusedError, Unavailable) as error:
                log.debug("this host's facts are not reported yet: %s", error)
                wait = REPORT_RETRY
            await self.wakeup.wait(at_most=wait, debounce=0.05)

    async def _report(self) -> None:
        state, identity = self.consensus.state, self.identity.current
        host = host_of_node(state, identity.node)
        if host is None:
            self._note_removed()
            return
        facts = _facts(await self.engine.version(), await self.machine.hardware(), *self.overlay_facts())
        wanted = _updated_host(host, identity, facts)
        if is_before_barrier(state):  # No report can be written, and the upgrade waits for this host to be active.
            self.is_reported.set()
        if wanted != host:
            await self.consensus.submit(
                ReportHost(
                    node=identity.node,
                    address=wanted.address,
                    peer_port=wanted.peer_port,
                    api_port=wanted.api_port,
                    overlay_port=wanted.overlay_port,
                    facts=wanted.facts,
                )
            )
        self.is_reported.set()

    def _note_removed(self) -> None:
        if self._is_removed:
            return
        self._is_removed = True
        if self.is_leaving():
            log.info("the cluster has removed this host, as it asked")
        else:
            log.error("this host was removed from the cluster: `node leave --force` removes what is left of it here")


def _facts(engine: EngineVersion, hardware: Hardware, kind: str, mtu: int) -> HostFacts:
    return HostFacts(
        docker_version=engine.version,
        docker_api=engine.api,
        docker_build=engine.build,
        storage_driver=engine.storage_driver,
        kernel=engine.kernel,
        os=engine.os,
        architecture=engine.architecture,
        cpus=engine.cpus,
        cpu_model=hardware.cpu_model,
        cpu_mhz=hardware.cpu_mhz,
        memory_bytes=engine.memory_bytes,
        has_kvm=hardware.has_kvm,
        file_systems=hardware.file_systems,
        node_version=VERSION,
        overlay_kind=kind,
        mtu=mtu,
        addresses=hardware.addresses,
        gpus=hardware.gpus,
    )


def _updated_host(host: Host, identity: Identity, facts: HostFacts) -> Host:
    return msgspec.structs.replace(
        host,
        address=identity.address,
        peer_port=identity.peer_port,
        api_port=identity.api_port,
        overlay_port=identity.overlay_port,
        facts=facts,
    )
