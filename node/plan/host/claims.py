"""Detects cloned hosts: of two machines with the same data folder, at most one takes part in the cluster.

Each start of a node has an id. A starting node sends the other hosts a *claim*, a request to run under its identity,
and this module evaluates their replies. The state records each host's last granted start and where it happened
(`node.state.tables.hosts.may_claim_host`). See docs/architecture.md, "Copies of a host".
"""

from collections.abc import Iterable
from typing import Literal

from protocol.claim import MAX_KNOWN, ClaimReply


def evaluate_replies(
    replies: Iterable[ClaimReply], *, has_moved: bool, has_others: bool
) -> Literal["run", "wait"] | ClaimReply:
    """Decide whether this node may `run` or must `wait` for a leader. If any reply is a refusal, return that reply.

    `has_moved` says that the data folder was last used on another machine, and `has_others` that the cluster has other
    hosts. Without a grant from the leader, the node waits if both are true, or if a member knows of a later start
    elsewhere: it may be a clone, whose vote would count twice. Otherwise it runs, since after a power failure no leader
    could be elected if every host waited.
    """
    replies = tuple(replies)
    if refusal := next((reply for reply in replies if reply.verdict == "refused"), None):
        return refusal
    if any(reply.verdict == "granted" for reply in replies):
        return "run"
    is_doubtful = any(reply.verdict == "doubtful" for reply in replies)
    return "wait" if is_doubtful or (has_moved and has_others) else "run"


def remember_start(known: tuple[str, ...], start: str) -> tuple[str, ...]:
    """Return `known` with the id `start` appended, unless it is already there.

    `known` lists the start ids that the cluster may have on record for this node: first the last one that was certainly
    granted, then those claimed since. If it has MAX_KNOWN entries, `start` replaces the last.
    """
    return known if start in known else (*known[: MAX_KNOWN - 1], start)


def explain_copy(name: str, why: str) -> str:
    """Return the error message for a machine refused as a clone of the host `name`. `why` follows the name in it."""
    return (
        f"this data folder is a copy: {name} {why}.  To make this machine a host of its own, delete the folder and run "
        "`node join`"
    )
