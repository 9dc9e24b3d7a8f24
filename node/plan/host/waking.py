"""Maps state changes to wake-up topics, so that only the affected parts (background loops) of a node run.  Pure."""

from collections.abc import Sequence
from typing import Literal, get_args

from msgspec.structs import replace

from node.model import Change, State, Table, host_of_node
from node.plan.host.agent import concerns_host
from protocol.ids import NodeId

Topic = Table | Literal["any row", "own containers", "cluster", "gossip", "group", "own address", "overlay", "trust"]
"""A table or any row of the state; what this host's containers depend on; the cluster's own record; a member in
gossip; the leader or members of the Raft group; this host's address; the kind or MTU of its tunnel; the CAs that
it trusts."""

WHOLE_STATE: frozenset[Topic] = frozenset((*get_args(Table), "any row", "own containers", "cluster"))


def changed_topics(node: NodeId, before: State | None, state: State, changes: Sequence[Change]) -> frozenset[Topic]:
    """Return the topics that `changes` may concern on `node`; without changes, the whole state is new."""
    if not changes:
        return WHOLE_STATE
    topics: set[Topic] = set() if before is not None and before.cluster is state.cluster else {"cluster"}
    if before is not None and all(_is_cosmetic(before, state, change) for change in changes):
        return frozenset(topics)
    topics.update(("any row",), (change.table for change in changes))
    host = host_of_node(state, node)
    if host is not None and concerns_host(state, host.id, changes):
        topics.add("own containers")
    return frozenset(topics)


def _is_cosmetic(before: State, after: State, change: Change) -> bool:
    """Whether only the description of a row, or the message of its orchestrator, changed: no loop needs that."""
    old, new = (getattr(state, change.table).get(change.id) for state in (before, after))
    if old is None or new is None or not hasattr(new, "description"):
        return False
    if change.table == "hosts" and old.orchestrator and new.orchestrator:
        old = replace(old, orchestrator=replace(old.orchestrator, message=new.orchestrator.message))
    return bool(replace(old, description=new.description) == new)
