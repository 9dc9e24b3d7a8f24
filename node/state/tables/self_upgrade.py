"""Command handlers for the rolling upgrade of Corral itself.

One upgrade runs at a time, and one voter restarts at a time. An upgrade can be rolled back until it is finished.
"""

import re

from msgspec.structs import replace

from node.commands import (
    EndClusterUpgrade,
    FinishClusterUpgrade,
    GiveUpgradeTurn,
    ReportHostUpgrade,
    RollBackClusterUpgrade,
    UpgradeCluster,
)
from node.model import ClusterUpgrade, CorralRelease, Done, Host, HostUpgrade, RefusedError
from node.state.handlers import handles
from node.state.tables.hosts import host_by_node
from node.state.txn import Txn

MAX_ARCHIVE_BYTES = 128 * 1024 * 1024
MAX_ARCHIVES = 3
"""The most architectures in one upgrade."""
MAX_MESSAGE = 500
"""Length at which a status or error message is cut, in characters."""
DIGEST = re.compile(r"[0-9a-f]{64}")
"""Matches a SHA-256 digest in hex."""
_NAME = re.compile(r"[0-9][0-9A-Za-z.+-]{0,99}")
"""A version, or the folder of a release: hosts make paths of both."""


@handles(UpgradeCluster)
def upgrade_cluster(txn: Txn, command: UpgradeCluster) -> Done:
    """Begin to upgrade all hosts to `command.release`.

    If an earlier upgrade was never finished, a rollback returns to the releases from before that earlier upgrade.
    """
    _check_release(command.release, txn.feature_level)
    last = txn.cluster.upgrade
    if last is not None and last.is_moving:
        raise RefusedError("Conflict", f"the cluster is {last.state}: `node upgrade` shows how far it is")
    upgrade = ClusterUpgrade(
        number=1 if last is None else last.number + 1,
        release=command.release,
        source=host_by_node(txn, command.source).id,
        from_level=txn.feature_level,
        since=txn.at,
        hosts=_rollback_targets(txn, last) if last is not None and last.is_open else {},
        turn=None if last is None else last.turn,
    )
    return _put(txn, upgrade)


def _check_release(release: CorralRelease, feature_level: int) -> None:
    archives = release.archives
    are_files = all(DIGEST.fullmatch(each.digest) and 0 < each.size <= MAX_ARCHIVE_BYTES for each in archives)
    if not (are_files and _NAME.fullmatch(release.version)):
        raise RefusedError("InvalidFormat", "this is no digest, version or size of an archive", "digest")
    if not 0 < len({each.architecture for each in archives}) == len(archives) <= MAX_ARCHIVES:
        raise RefusedError("InvalidFormat", f"give one archive for each of at most {MAX_ARCHIVES} architectures")
    if release.feature_level < feature_level:
        why = f"{release.version} has feature level {release.feature_level}, and the cluster uses {feature_level}"
        raise RefusedError("Conflict", f"{why}: it could not read the cluster's state; take a later release")


def _rollback_targets(txn: Txn, last: ClusterUpgrade) -> dict[str, HostUpgrade]:
    hosts = txn.table(Host)
    return {each: HostUpgrade(previous=own.previous) for each, own in last.hosts.items() if int(each) in hosts}


@handles(RollBackClusterUpgrade)
def roll_back_cluster_upgrade(txn: Txn, command: RollBackClusterUpgrade) -> Done:
    """Begin to return all hosts to the releases that they ran before the upgrade.

    The command may be repeated, to roll back hosts that were down the first time.
    """
    last = _latest(txn)
    if not last.may_roll_back(txn.feature_level):
        raise RefusedError("Conflict", f"the upgrade to {last.release.version} is finished: there is no way back")
    # The message still says why the upgrade has failed.
    message = "" if last.is_rollback and last.state == "failed" else last.message
    back = replace(last, number=last.number + 1, state="rolling-back", is_rollback=True, message=message)
    return _put(txn, replace(back, hosts=_rollback_targets(txn, last)))


@handles(FinishClusterUpgrade)
def finish_cluster_upgrade(txn: Txn, command: FinishClusterUpgrade) -> Done:
    """Confirm an upgrade that is in the state `upgraded`. Afterwards it can no longer be rolled back."""
    upgrade = _latest(txn)
    if not upgrade.may_finish:
        raise RefusedError("Conflict", f"an upgrade is finished when it is upgraded; this one is {upgrade.state}")
    return _put(txn, replace(upgrade, state="finished"))


@handles(ReportHostUpgrade)
def report_host_upgrade(txn: Txn, command: ReportHostUpgrade) -> Done:
    """Record a host's progress in the upgrade.

    If it was this host's turn to restart, any report ends the turn. If the host reports a failure during the rollout,
    the whole upgrade enters the state `failed`.
    """
    upgrade, host = _latest(txn, command.number), host_by_node(txn, command.node)
    if command.running and not _NAME.fullmatch(command.running):
        raise RefusedError("InvalidFormat", "this is no folder of a release", "running")
    previous = upgrade.of_host(host.id).previous or command.running
    own = HostUpgrade(status=command.status, message=command.message[:MAX_MESSAGE], previous=previous)
    turn = None if upgrade.turn == host.id else upgrade.turn
    upgrade = replace(upgrade, hosts={**upgrade.hosts, str(host.id): own}, turn=turn)
    if command.status == "failed" and upgrade.is_moving:
        upgrade = replace(upgrade, state="failed", message=f"{host.name}: {own.message}")
    return _put(txn, upgrade)


@handles(GiveUpgradeTurn)
def give_upgrade_turn(txn: Txn, command: GiveUpgradeTurn) -> Done:
    """Allow hosts to restart into the release that they have prepared; refused during another host's turn."""
    upgrade = _latest(txn, command.number)
    chosen = {str(each): upgrade.of_host(each) for each in (command.host_id, *command.others)}
    if not upgrade.is_moving or upgrade.turn is not None or any(own.status != "ready" for own in chosen.values()):
        raise RefusedError("Conflict", f"host 1h{command.host_id} cannot restart now")
    hosts = {**upgrade.hosts, **{each: replace(own, status="restarting") for each, own in chosen.items()}}
    return _put(txn, replace(upgrade, hosts=hosts, turn=command.host_id))


@handles(EndClusterUpgrade)
def end_cluster_upgrade(txn: Txn, command: EndClusterUpgrade) -> Done:
    """End the rollout: set the state `upgraded` or `rolled-back`, or `failed` if the command has an error.

    Unlike `finish_cluster_upgrade`, this leaves a rollback possible.
    """
    upgrade = _latest(txn, command.number)
    if not upgrade.is_moving:
        raise RefusedError("Conflict", f"the upgrade is {upgrade.state} already")
    if command.error:
        return _put(txn, replace(upgrade, state="failed", message=command.error[:MAX_MESSAGE], turn=None))
    return _put(txn, replace(upgrade, state="rolled-back" if upgrade.is_rollback else "upgraded", turn=None))


def _latest(txn: Txn, number: int | None = None) -> ClusterUpgrade:
    upgrade = txn.cluster.upgrade
    if upgrade is None:
        raise RefusedError("Conflict", "this cluster has had no upgrade: `node upgrade ARCHIVE` begins one")
    if number not in (None, upgrade.number):
        raise RefusedError("Conflict", "another upgrade or rollback has begun meanwhile")
    return upgrade


def _put(txn: Txn, upgrade: ClusterUpgrade) -> Done:
    txn.set_cluster(replace(txn.cluster, upgrade=replace(upgrade, since=txn.at)))
    return Done("cluster", upgrade.number)
