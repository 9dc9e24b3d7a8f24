"""Counts majorities of Raft voters, and checks that a membership change is safe.

Learners (non-voting members) never count. The rules are from Ongaro's Raft dissertation, sections 3.4 and 4.1.
"""

from collections.abc import Callable, Collection

from protocol.ids import NodeId
from protocol.raft.messages import MAX_LEARNERS, MAX_VOTERS, Config
from protocol.raft.vocabulary import ConfigRefused


def majority(voters: int) -> int:
    """Return how many of `voters` are more than half."""
    return voters // 2 + 1


def has_quorum(config: Config, nodes: Collection[NodeId]) -> bool:
    """Whether `nodes` include a majority of the voters."""
    return bool(config.voters) and sum(voter in nodes for voter in config.voters) >= majority(len(config.voters))


def quorum_value[Value: float](config: Config, value_of: Callable[[NodeId], Value]) -> Value:
    """Return the largest value that a majority of the voters has reached; there must be voters."""
    values = sorted((value_of(voter) for voter in config.voters), reverse=True)
    return values[majority(len(values)) - 1]


def check_change(old: Config, new: Config) -> None:
    """Raise ConfigRefused unless the membership can safely change from `old` to `new` in one step.

    At most one voter may be added or removed, so that old and new majorities always overlap (section 4.1). A new voter
    must have been a learner, so that it could catch up (section 4.2.1). Any number of learners may change.
    """
    if not new.voters:
        raise ConfigRefused("expected at least one voter")
    if len(new.voters) > MAX_VOTERS or len(new.learners) > MAX_LEARNERS:
        raise ConfigRefused(f"expected at most {MAX_VOTERS} voters and {MAX_LEARNERS} learners")
    changed = set(old.voters) ^ set(new.voters)
    if len(changed) > 1:
        raise ConfigRefused(f"expected at most one voter to differ, got {len(changed)}; make the changes one by one")
    strangers = set(new.voters) - set(old.members)
    if strangers:
        raise ConfigRefused(f"expected a new voter to be a learner first, which {min(strangers)} is not")
