"""A host leaves only if the others keep a majority, and reports what it cannot remove."""

from types import SimpleNamespace
from typing import Any, cast

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node.api.operations import NodeOperations, keeps_majority
from node.commands import RemoveHost
from node.consensus.driver import Consensus
from node.http.server.errors import ApiError
from node.membership.api_certificate import ActiveCertificate
from node.model import RefusedError
from node.ports import EngineError
from node.replica_ports import Unavailable
from protocol.ids import NodeId
from protocol.raft.messages import make_config
from tests.fakes.states import grown, launch, node_id
from tests.node.plan.leader.services.test_lifecycle import settled, shop

A, B, C = (NodeId(letter * 32) for letter in "abc")


@pytest.mark.parametrize(
    ("voters", "alive", "leaving", "kept"),
    [
        ((A,), (A, B), B, True),
        ((A,), (A,), A, True),
        ((A, B, C), (A, B, C), C, True),
        ((A, B, C), (A, C), C, False),
        ((A, B), (A, B), A, True),
        ((A, B), (A,), A, False),
    ],
)
def test_majority_is_counted_among_those_who_stay(
    voters: tuple[NodeId, ...], alive: tuple[NodeId, ...], leaving: NodeId, kept: bool
) -> None:
    assert keeps_majority(voters, alive, leaving) is kept


def on_stuck_host(consensus: object = None) -> NodeOperations:
    """Return the operations of h1, which cannot remove its containers."""

    async def remove_all() -> None:
        raise EngineError("failed", "these containers are still here: r-a; `docker rm -f` them")

    identity: Any = SimpleNamespace(current=SimpleNamespace(node=node_id(1)))
    audit_writer: Any = SimpleNamespace(note=lambda entry: None, flush=trio.lowlevel.checkpoint)
    return NodeOperations(
        identity,
        cast(Consensus, consensus),
        audit_writer,
        examine=cast(Any, None),
        api_certificate=ActiveCertificate(),
        copies=tuple,
        recoverer=cast(Any, None),
        cleanups=(remove_all,),
        wake_leader=lambda: None,
        now_ms=lambda: 1000,
        stop=trio.Event(),
    )


async def test_host_that_cannot_be_cleaned_says_what_remains_and_goes_on_running() -> None:
    operations = on_stuck_host()
    with pytest.raises(ApiError, match=r"not clean yet: .*r-a.*leave --force") as refused:
        await operations._remove_traces()
    assert refused.value.status == 409
    assert not operations.has_left
    assert not operations.stop.is_set()


class _Cluster:
    """The consensus of h1 with a second host h2; it accepts changes or does not."""

    def __init__(self, is_up: bool) -> None:
        self.state = grown(2)
        self.is_up = is_up
        self.is_leader = False
        self.members = {node: SimpleNamespace(node=node, status="alive") for node in (node_id(1), node_id(2))}
        self.raft = SimpleNamespace(config=make_config(sorted(self.members)))
        self.step_down = trio.lowlevel.checkpoint

    async def submit(self, command: RemoveHost) -> None:
        await trio.lowlevel.checkpoint()
        if not self.is_up:
            raise Unavailable("the change was not confirmed")


@pytest.mark.parametrize("is_up", [False, True])
async def test_host_that_leaves_tells_its_parts_so_and_takes_it_back_when_it_stays(
    autojump_clock: MockClock, is_up: bool
) -> None:
    operations = on_stuck_host(_Cluster(is_up))
    with pytest.raises(ApiError if is_up else Unavailable):
        await operations.leave(force=False)
    assert operations.wants_to_leave == is_up


async def test_host_looks_at_its_volumes_before_it_leaves():
    cluster, written = _Cluster(is_up=True), settled(shop(hosts=1, scale=1, launch=launch(data_volumes=("db:/db",))))
    cluster.state = replace(written, volumes={k: replace(row, content="none") for k, row in written.volumes.items()})

    async def refresh():
        cluster.state = written

    operations = on_stuck_host(cluster)
    operations.refresh_contents = refresh
    with pytest.raises(RefusedError, match="only h1 has db"):
        await operations.leave(force=True)


async def test_host_with_data_does_not_leave_even_by_force() -> None:
    cluster = _Cluster(is_up=True)
    cluster.state = settled(shop(hosts=1, scale=1, launch=launch(data_volumes=("db:/db",))))
    with pytest.raises(RefusedError, match="only h1 has db"):
        await on_stuck_host(cluster).leave(force=True)
