"""Detects cloned hosts: of two machines with the same data folder, at most one takes part in the cluster.

A starting node sends a *claim* to its identity; this module evaluates the replies. The state records the last start of
each host's node, and where that was (`node.state.tables.hosts.may_claim_host`). See docs/architecture.md,
"Copies of a host".
"""

from collections.abc import Iterable
from typing import Literal

from protocol.claim import MAX_KNOWN, ClaimReply


def evaluate_replies(
    replies: Iterable[ClaimReply], *, has_moved: bool, has_others: bool
) -> Literal["run", "wait"] | ClaimReply:
    """Return the refusal if there is one, or whether to take part in the cluster now.

    Without a leader, a node at its old place goes on: after a power failure all hosts wait for each other's votes.
    Elsewhere, or if a member knows of a later start elsewhere, it may be a copy, whose vote would count twice.  Then it
    waits for a leader.
    """
    replies = tuple(replies)
    if refusal := next((reply for reply in replies if reply.verdict == "refused"), None):
        return refusal
    if any(reply.verdict == "granted" for reply in replies):
        return "run"
    is_doubtful = any(reply.verdict == "doubtful" for reply in replies)
    return "wait" if is_doubtful or (has_moved and has_others) else "run"


def remember_start(known: tuple[str, ...], start: str) -> tuple[str, ...]:
    """Return the starts that the cluster may have recorded last, once `start` is claimed as well.

    The first one is the last that was granted for certain: it stays.
    """
    return known if start in known else (*known[: MAX_KNOWN - 1], start)


def explain_copy(name: str, why: str) -> str:
    """Return the error message for a machine that was refused as a copy."""
    return (
        f"this data folder is a copy: {name} {why}.  To make this machine a host of its own, delete the folder and run "
        "`node join`"
    )
