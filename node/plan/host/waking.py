"""Maps state changes to wake-up topics, so that only the affected parts (background loops) of a node run.  Pure."""

from collections.abc import Sequence
from typing import Literal, get_args

from msgspec.structs import replace

from node.model import Change, State, Table, host_of_node
from node.plan.host.agent import concerns_host
from protocol.ids import NodeId

Topic = (
    Table
    | Literal["any row", "own containers", "cluster", "gossip", "group", "own address", "overlay", "trust", "fence"]
)
"""A kind of change that a background loop can wait for. A table's name stands for any row of that table.

- `any row`: a row of any table.
- `own containers`: anything that this host's containers depend on.
- `cluster`: the record `State.cluster`.
- `gossip`: a member as gossip sees it.
- `group`: the leader or the members of the Raft group.
- `own address`: this host's address.
- `overlay`: the kind or MTU of this host's tunnel.
- `trust`: the CAs that this host trusts.
- `fence`: this host has learned that the cluster has replaced it.
"""

WHOLE_STATE: frozenset[Topic] = frozenset((*get_args(Table), "any row", "own containers", "cluster"))
"""All topics that depend on the replicated state."""


def changed_topics(node: NodeId, before: State | None, state: State, changes: Sequence[Change]) -> frozenset[Topic]:
    """Return the topics to wake on `node` after `changes` have turned `before` (None if unknown) into `state`.

    An empty `changes` means that the state was replaced as a whole, and gives WHOLE_STATE. If the changes affect only
    descriptions or orchestrator messages, no topic of a row is returned.
    """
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
