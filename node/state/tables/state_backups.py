"""Command handlers for the list of backups of the cluster's state, and for resuming after a restore."""

from msgspec.structs import replace

from node.commands import RecordBackup, ResumeCluster
from node.model import Done, RefusedError, StateBackup
from node.state.handlers import handles
from node.state.tables.hosts import host_by_node
from node.state.txn import Txn

MAX_LISTED = 20
"""Maximum number of list entries of each kind: scheduled backups, and backups that users have downloaded."""
MAX_TEXT = 500
"""Length at which a backup's location and error message are cut, in characters."""


@handles(RecordBackup)
def record_backup(txn: Txn, command: RecordBackup) -> Done:
    """Add a backup to the list.

    Consecutive failures share one entry and downloads are counted separately, so neither evicts the scheduled backups.
    """
    made = StateBackup(
        at=txn.at,
        host=host_by_node(txn, command.node).name,
        place=command.place[:MAX_TEXT],
        size_bytes=max(0, command.size_bytes),
        problem=command.problem[:MAX_TEXT],
    )
    alike = [each for each in txn.cluster.backups if bool(each.place) == bool(made.place)]
    others = [each for each in txn.cluster.backups if bool(each.place) != bool(made.place)]
    if made.problem and alike and alike[-1].problem:
        made = replace(made, tries=alike.pop().tries + 1)
    listed = sorted((*others, *alike[1 - MAX_LISTED :], made), key=lambda each: each.at)
    txn.set_cluster(replace(txn.cluster, backups=tuple(listed)))
    return Done("cluster", 0)


@handles(ResumeCluster)
def resume_cluster(txn: Txn, command: ResumeCluster) -> Done:
    """End the pause that follows a restore, during which the cluster touches no container."""
    if txn.cluster.restore is None or not txn.cluster.is_paused:
        raise RefusedError("Conflict", "the cluster is not paused")
    txn.set_cluster(replace(txn.cluster, restore=replace(txn.cluster.restore, is_paused=False, given_up=())))
    return Done("cluster", 0)
