"""Who is a host, if two machines have the same data folder: at most one of them takes part in the cluster.

The state has the last start of each host's node, and the place where that was (`node.state.tables.hosts.may_follow`).
Here is what a node does with the replies to its claim.  docs/architecture.md, "Copies of a host", has the protocol.
"""

from collections.abc import Iterable
from typing import Literal

from protocol.claim import MAX_KNOWN, ClaimReply


def judge_replies(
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


def remember(known: tuple[str, ...], start: str) -> tuple[str, ...]:
    """Return the starts that the cluster may have recorded last, once `start` is claimed as well.

    The first one is the last that was granted for certain: it stays.
    """
    return known if start in known else (*known[: MAX_KNOWN - 1], start)


def explain_copy(name: str, why: str) -> str:
    """Return what the machine that must not run says."""
    return (
        f"this data folder is a copy: {name} {why}.  To make this machine a host of its own, delete the folder and run "
        "`node join`"
    )
