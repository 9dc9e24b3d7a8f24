"""Reachability as this node sees it: which hosts respond, and whether enough voters do for a quorum."""

from node.api.calls.call import Call
from node.api.calls.times import format_time
from node.model import Container, Host
from protocol.ids import NodeId


def is_reachable(call: Call, host: Host) -> bool:
    """Return whether the machine answers on the network, even if its Corral daemon is down.

    Containers keep running without the daemon.
    """
    return host.node not in call.node.lost()


def is_container_running(call: Call, row: Container) -> bool:
    """Whether a container is running as far as this node knows; an unreachable host's last report does not count."""
    host = None if row.host_id is None else call.state.hosts.get(row.host_id)
    return row.removed is None and row.seen.status == "running" and host is not None and is_reachable(call, host)


def isolated_since(call: Call) -> int | None:
    """Return since when this node is cut off from the cluster, in epoch milliseconds; None if it is not.

    A node is cut off if it knows no Raft leader and cannot reach a majority of the voters.  The result is the time at
    which it lost the leader.
    """
    view = call.consensus
    return view.stale_since if 0 < len(view.voters) <= 2 * len(_unreachable_voters(call)) else None


def spare_voters(call: Call) -> int:
    """Return how many more Raft voters may fail without losing quorum; negative if quorum is already lost."""
    return (len(call.consensus.voters) - 1) // 2 - len(_unreachable_voters(call))


def describe_isolation(call: Call) -> str | None:
    """Return a warning with advice if this node is cut off from the majority of voters, else None."""
    since = isolated_since(call)
    if since is None:
        return None
    silent = _unreachable_voters(call)
    names = ", ".join(sorted(host.name for host in call.state.hosts.values() if host.node in silent))
    return (
        f"isolated since {format_time(since)}: no answer from {names or 'the voters'}; containers here go on, "
        "changes must wait, and the others may start the same containers elsewhere; if addresses have changed, "
        "`node cluster contact ADDRESS` names a new one; if those hosts are lost for good, run `node recover` here"
    )


def _unreachable_voters(call: Call) -> set[NodeId]:
    view, members = call.consensus, call.members
    reachable = {node for node in view.voters if node in members and members[node].status in ("alive", "suspect")}
    return {*view.voters} - reachable - {view.node}


def describe_absence(call: Call, host: Host) -> str | None:
    """Return a status message for a host whose machine or daemon does not answer; None if both do."""
    if host.is_placeholder:
        return "it was given up, and is listed for its data"
    if host.removed is not None or (host.up and is_reachable(call, host)):
        return None
    since = "" if host.up or host.since is None else f" since {format_time(host.since)}"
    if is_reachable(call, host):
        return f"its daemon does not answer{since}; its containers go on"
    return f"no answer{since}"
