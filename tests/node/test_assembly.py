"""The list of a node's parts, and the loops over it."""

import ast
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from random import Random

import pytest
import trio
from trio.testing import MockClock

from node import assembly, daemon
from node.api import operations
from node.assembly import Node
from node.assembly.base import removal_alarms
from node.consensus.crash_loop import RECORD_BYTES
from node.engine.memory import MemoryEngine
from node.parts import Part, Parts
from node.peers.rpc import PeerCaller, RpcError
from node.plan.host.waking import Topic
from node.replica_ports import ConsensusView, Unavailable
from node.runtime.supervisor import Supervisor
from protocol.errors import ProtocolError
from protocol.ids import Index, NodeId, Term
from protocol.messages import Kind
from tests.fakes.consensus import founded_disk, now_ms
from tests.sim.cluster_parts import ZoneKeeper
from tests.sim.nodes import kernel_of, make_node, write_identity

ME, B, C = (NodeId(letter * 32) for letter in "abc")


def new_node(folder: Path) -> Node:
    """Return a node with an overlay, which does not run."""
    write_identity(folder, ME, "h1", ("192.0.2.1", 8090), Random(1))
    return make_node(
        folder,
        (),
        ZoneKeeper(lambda zone: None),
        storage=founded_disk(),
        applying=memoryview(bytearray(RECORD_BYTES)),
        datagrams=None,
        engine=MemoryEngine(now_ms),
        overlay=kernel_of("192.0.2.1"),
    )


async def answer(caller: PeerCaller, payload: bytes) -> bytes:
    return payload


@pytest.mark.parametrize(
    ("topic", "woken"),
    [
        ("any row", {"leader loop"}),
        ("own containers", {"agent"}),
        ("cluster", {"leader loop", "upgrader"}),
        ("stacks", {"names", "health checks"}),
        ("pull_tasks", {"image puller"}),
        ("environment_keys", {"secret keys"}),
        (
            "hosts",
            {"link", "overlay", "health checks", "names", "host facts", "secret keys", "claim", "API certificate"},
        ),
        ("gossip", {"leader loop", "names"}),
        ("group", {"link", "voter connections", "leader loop", "feed"}),
        ("own address", {"gossip", "overlay", "host facts"}),
        ("overlay", {"host facts"}),
    ],
)
async def test_topic_wakes_the_parts_that_need_it(tmp_path: Path, topic: Topic, woken: set[str]) -> None:
    seen: set[str] = set()
    listed = [replace(part, wake=partial(seen.add, part.name)) for part in new_node(tmp_path).parts.all if part.wake]
    Parts(listed, Supervisor()).wake(topic)
    assert seen >= woken
    assert ("agent" in seen) == (topic == "own containers"), "a look at all containers is dear"


async def test_each_kind_of_request_is_answered(tmp_path: Path) -> None:
    node = new_node(tmp_path)
    assert {*Kind} - {*node.parts.handlers} == {Kind.RAFT, Kind.REPLY, Kind.FAILED, Kind.STREAM}


async def test_request_that_comes_before_the_disk_is_read_is_answered_or_refused(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The port is open by then.  Any other error would be logged as a fault of this node."""
    for handler in new_node(tmp_path).parts.handlers.values():
        with trio.move_on_after(0.01), suppress(ProtocolError, RpcError, Unavailable):
            await handler(PeerCaller(B, "192.0.2.2"), b"")


async def test_parts_start_in_order_and_each_when_the_one_before_has_started() -> None:
    steps: list[str] = []

    async def run(name: str, *, task_status: trio.TaskStatus[None]) -> None:
        steps.append(name)
        await trio.lowlevel.checkpoint()
        steps.append(name.upper())
        task_status.started()

    listed = [Part(name, partial(run, name), is_base=name == "b") for name in "abc"]
    parts = Parts([*listed, Part("d")], Supervisor())
    async with trio.open_nursery() as nursery:
        await parts.start(nursery, base=True)
        await parts.start(nursery, base=False)
    assert "".join(steps) == "bBaAcC"


async def test_node_has_the_alarms_of_all_parts_and_the_problem_of_the_first() -> None:
    disk = Part("disk", alarms=lambda: ("full",), problem=lambda: "disk")
    names = Part("names", alarms=lambda: ("old", "deaf"), problem=lambda: "names")
    parts = Parts([Part("well"), disk, names], Supervisor())
    assert (parts.alarms(), parts.problem()) == (("full", "old", "deaf"), "disk")


@pytest.mark.parametrize(
    ("other", "why"),
    [
        (Part("one"), "same name"),
        (Part("two", handlers={Kind.USAGE: answer}), "same kind"),
        (Part("two", wakes_on=("hosts",)), "need each other: two"),
        (Part("two", wake=print), "need each other: two"),
    ],
)
def test_list_with_a_mistake_is_refused(other: Part, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        Parts([Part("one", handlers={Kind.USAGE: answer}), other], Supervisor())


BUILDERS = [*sorted(Path(assembly.__file__).parent.glob("*.py")), Path(daemon.__file__), Path(operations.__file__)]


@pytest.mark.parametrize("file", BUILDERS, ids=lambda file: file.name)
def test_no_attribute_of_a_part_is_set_after_its_construction(file: Path) -> None:
    stored = (
        ast.unparse(node)
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) != "self"
    )
    assert {*stored} <= {"outer.cancel_scope.deadline"}


@pytest.mark.parametrize(
    ("third", "refused_by", "stale_since", "is_told"),
    [
        (ME, {B, C}, 1, True),
        (ME, {B}, 1, False),
        (ME, {B, C}, None, False),
        (ME, set(), 1, False),
        (NodeId("removed too"), {B, C}, 1, True),
        (NodeId("removed too"), {B}, 1, False),
    ],
)
def test_host_takes_itself_for_removed_only_if_most_other_voters_refuse_it_and_none_leads(
    third: NodeId, refused_by: set[NodeId], stale_since: int | None, is_told: bool
) -> None:
    """Otherwise the advice to leave would come when the others are merely down."""
    view = ConsensusView(
        node=ME,
        role="pre-candidate",
        term=Term(2),
        leader=None,
        voters=(third, B, C),
        learners=(),
        commit_index=Index(1),
        applied_index=Index(1),
        last_index=Index(1),
        stale_since=stale_since,
    )
    assert any("`node leave --force`" in alarm for alarm in removal_alarms(refused_by, view)) == is_told
