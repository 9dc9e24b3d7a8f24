"""The replicated state machine: `apply` derives the next state from a command, and `encode_state` serializes it.

Nothing else changes or serializes a state. The package is pure: it reads no clock and uses no randomness, so the same
commands give the same state on every replica.
"""

from node.state.apply import (
    FAULTY,
    TOO_OLD,
    Applied,
    AppliedAll,
    Fault,
    apply,
    apply_proposal,
    apply_proposals,
    is_sweeping,
    rehearse,
)
from node.state.codec import DIGEST_FORMAT, decode_state, encode_state, state_digest
from node.state.indexes import Indexes
from node.state.recent import MAX_RECENT, count_results, find_result
from node.state.resources.allocations import Allocations
from node.state.txn import TOO_MUCH

__all__ = [
    "DIGEST_FORMAT",
    "FAULTY",
    "MAX_RECENT",
    "TOO_MUCH",
    "TOO_OLD",
    "Allocations",
    "Applied",
    "AppliedAll",
    "Fault",
    "Indexes",
    "apply",
    "apply_proposal",
    "apply_proposals",
    "count_results",
    "decode_state",
    "encode_state",
    "find_result",
    "is_sweeping",
    "rehearse",
    "state_digest",
]
