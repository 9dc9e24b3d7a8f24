"""No step of the small drivers holds the event loop in a cluster at its limits: other tasks keep the leadership.

They run on a consensus that leads.  What counts is processor time; what a thread does elsewhere
is left out.  Planning, the API and the names have tests of their own.
"""

import gc
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path
from typing import Any

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node.api.audit.writer import MAX_ANONYMOUS_REFUSED, MAX_REFUSED, MAX_WAITING, REFUSAL_REPORT_INTERVAL, AuditWriter
from node.capabilities.images.puller import ImagePuller
from node.capabilities.monitoring.usage import USAGE, HostUsageCache
from node.consensus.state_check import COMPARE_INTERVAL, POLL_INTERVAL
from node.engine.memory import MemoryEngine
from node.membership.address_tracker import SEEDS_SAVE_INTERVAL
from node.model import AuditRow, HostPull, PullTask, State
from node.state.codec import DIGEST_FORMAT, state_digest
from node.state.tables.audit import MAX_ROWS, MAX_TEXT
from node.state.tables.pull_tasks import MAX_PULLS
from protocol.ids import NodeId
from protocol.messages import Kind
from protocol.raft.messages import make_config
from tests.fakes.consensus import ME, FakeTransport, founded_disk, make_consensus, now_ms, running
from tests.fakes.crowds import HOSTS, full_cluster
from tests.fakes.replica import START
from tests.fakes.states import node_id
from tests.fakes.steps import StepClock
from tests.fakes.usages import BUSY
from tests.node.api.audit.test_writer import entry
from tests.node.host.host_parts import HostParts, MachineHere, view
from tests.node.host.test_agent import until
from tests.node.peers.certificates import NOW

pytestmark = pytest.mark.tier(4)

OTHERS = [node_id(number) for number in range(2, HOSTS + 1)]


def full_state() -> State:
    """A cluster at its limits, whose hosts all pull images, and whose audit log is full."""
    pulls = tuple(HostPull(host_id=number, name=f"h{number}") for number in range(HOSTS, 0, -1))
    tasks = {
        number: PullTask(
            id=number, uuid=f"pull-{number}", created=START, environment_id=5, image=f"image-{number}", hosts=pulls
        )
        for number in range(1, MAX_PULLS + 1)
    }
    said = replace(entry(), request="x" * MAX_TEXT, response="x" * MAX_TEXT)
    fields = {name: getattr(said, name) for name in said.__struct_fields__}
    log = {number: AuditRow(id=number, host_id=1, **{**fields, "created": number}) for number in range(1, MAX_ROWS + 1)}
    full = full_cluster()
    return replace(
        full, pull_tasks=tasks, audit_log=log, next_ids={**full.next_ids, "audit_log": MAX_ROWS + 1, "pull_tasks": 999}
    )


class Hosts(FakeTransport):
    """The other hosts: they answer at once, and their states have the digests that a test sets."""

    digests: Mapping[NodeId, str] = {}

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        await trio.lowlevel.checkpoint()
        return USAGE.reply.encode(BUSY) if kind is Kind.USAGE else self.digests[node].encode()


class Cluster:
    """A leader, with the duration of its steps."""

    def __init__(self, state: State) -> None:
        self.clock, self.hosts = StepClock(), Hosts()
        self.consensus = make_consensus(founded_disk(), self.hosts, snapshot_every=10**6)
        members = {node: view(node, "alive") for node in (ME, *OTHERS)}
        self.consensus._context.members = lambda: members
        self.consensus._group.state_check.offload = self.consensus._snapshots.offload = self.in_thread
        self._state = state

    async def in_thread(self, function: Callable[..., Any], *args: Any) -> Any:
        """Run it here, since the virtual clock does not wait for threads, and do not measure it."""
        await trio.lowlevel.checkpoint()
        with self.clock.measuring("thread"):
            result = function(*args)
        del self.clock.took["thread"]
        return result

    async def fill(self) -> None:
        await until(lambda: self.consensus.leads_currently)
        self.consensus._machine.install(self.consensus.applied_index, self._state)
        is_loaded = self.consensus.state is self._state  # Pytest would take long to print both states.
        assert is_loaded, "the steps would be measured on a small state"


@pytest.fixture(scope="module")
def state() -> State:
    return full_state()


@pytest.fixture
async def cluster(state: State) -> AsyncIterator[Cluster]:
    cluster = Cluster(state)
    async with running(cluster.consensus):
        await cluster.fill()
        gc.collect()
        gc.freeze()
        gc.disable()
        trio.lowlevel.add_instrument(cluster.clock)
        try:
            yield cluster
        finally:
            trio.lowlevel.remove_instrument(cluster.clock)
            gc.enable()
            gc.unfreeze()
    cluster.clock.check()


async def test_reporter_renewal_and_addresses(
    cluster: Cluster, autojump_clock: MockClock, tmp_path: Path, nursery: trio.Nursery
) -> None:
    host = HostParts(tmp_path, NOW.timestamp(), cluster.consensus)
    with cluster.clock.measuring("reporter, renewal, addresses"):
        await nursery.start(host.run)
        await until(host.reporter.is_reported.is_set)
        await until(lambda: bool(host.saved.seeds), seconds=2 * SEEDS_SAVE_INTERVAL)


async def test_auditing(cluster: Cluster, autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    audit_writer = AuditWriter(ME, cluster.consensus)
    await nursery.start(audit_writer.run)
    long = replace(entry(), request="x" * MAX_TEXT, response="x" * MAX_TEXT)
    with cluster.clock.measuring("audit writer"):
        for number in range(MAX_WAITING):
            audit_writer.note(long)
            audit_writer.note(replace(long, code=403, who=f"{number % MAX_REFUSED}"))
            audit_writer.note(replace(long, code=401, auth_type=None, client=f"{number % MAX_ANONYMOUS_REFUSED}"))
        await trio.sleep(REFUSAL_REPORT_INTERVAL)


async def test_pulling(cluster: Cluster, autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    engine = MemoryEngine(now_ms, images=set(), pullable={f"image-{number}" for number in range(1, MAX_PULLS + 1)})
    image_puller = ImagePuller(ME, cluster.consensus, engine)
    cluster.consensus.listen(lambda state, changes: image_puller.wakeup.set())
    with cluster.clock.measuring("image puller"):
        await nursery.start(image_puller.run)
        await until(lambda: all(one.hosts[-1].status == "done" for one in cluster.consensus.state.pull_tasks.values()))


async def test_usage(cluster: Cluster, autojump_clock: MockClock) -> None:
    usages = HostUsageCache(MachineHere(), cluster.hosts, now_ms)
    with cluster.clock.measuring("usage"):
        for _ in range(11):
            await usages.refresh(list(cluster.consensus.state.hosts.values()))
    assert usages.latest(HOSTS) is not None


@pytest.mark.parametrize("differ", [0, HOSTS // 3, HOSTS - 1])
async def test_digests(cluster: Cluster, autojump_clock: MockClock, differ: int) -> None:
    """Neighbours with one wrong state, as the span of a relay can have, do not outvote the leader."""
    consensus, check = cluster.consensus, cluster.consensus._group.state_check
    consensus.propose_config(make_config([ME], OTHERS))
    await until(lambda: len(consensus.raft.config.learners) == len(OTHERS))
    right = state_digest(consensus.state)
    wrong = {node: f"{DIGEST_FORMAT}:{'0' * 64}" for node in sorted(OTHERS)[:differ]}
    cluster.hosts.digests = dict.fromkeys(OTHERS, right) | wrong
    check._compared_at = -COMPARE_INTERVAL
    with cluster.clock.measuring("digests"):
        await trio.sleep(POLL_INTERVAL + 1)
    assert (check.compared > 0) == (differ == 0)
    assert bool(check.alarms) == bool(differ)
    # One round asks only some learners; tests/node/consensus/test_state_check.py shows that each gets its turn.
    assert check.alarms.keys() <= (wrong.keys() if differ < HOSTS // 2 else {ME})
