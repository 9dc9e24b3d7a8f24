"""Planner for etcd's disaster recovery and snapshot retention, with the requests that hosts exchange for them. Pure.

Times are in Unix milliseconds. An epoch identifies a recovery by its time; 0 means that there has been none.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

import msgspec

from node.model import ControlPlane, Host

DAY_MS = 86_400_000
KEPT_DAYS = 5
"""The first snapshot of a day is kept for this many of the most recent days that have snapshots."""
KEPT_NEWEST = 2
"""Number of newest snapshots that are always kept: a backup reads its snapshot a moment after requesting it."""
_NAME = re.compile(r"20[0-9]{6}T[0-9]{6}Z-1h[0-9]{1,18}")
_TIME = "%Y%m%dT%H%M%SZ"


class TakeSnapshot(msgspec.Struct, frozen=True, tag=True):
    """A request to take a snapshot of etcd; the response is its name."""


class AskEtcd(msgspec.Struct, frozen=True, tag=True):
    """A request for an EtcdReport; only hosts that can run etcd return one."""


class EtcdReport(msgspec.Struct, frozen=True, kw_only=True):
    """The condition of one host's etcd member and data."""

    written: int | None = None
    """When the database was last written, in Unix milliseconds; None if the host has no complete data."""
    epoch: int = 0
    """The epoch of the last recovery that the host has applied to its etcd data."""
    index: int = 0
    """The member's Raft index; 0 if it is not running."""
    has_leader: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class EtcdRecoveryPlan:
    """Which host (`founder`) would restore etcd from which data, or why the recovery is refused."""

    snapshots: Mapping[str, Host]
    """The host that holds each available snapshot, by name, newest first."""
    refusal: str = ""
    founder: Host | None = None
    snapshot: str = ""
    """The snapshot to restore; empty for the founder's own data."""
    written: int | None = None
    """When the data to restore was last written, or the snapshot taken; None if the recovery is refused."""
    silent: tuple[Host, ...] = ()
    """The hosts that are etcd members and have sent no report."""


def snapshot_name(now: int, host_id: int) -> str:
    """Return the name for a snapshot that the host `host_id` takes at `now`, such as `20260131T120000Z-1h3`.

    Sorting these names sorts the snapshots by time.
    """
    return f"{datetime.fromtimestamp(now // 1000, UTC):{_TIME}}-1h{host_id}"


def taken_at(name: str) -> int | None:
    """Return the time in a snapshot's name, in Unix milliseconds; None if the name is invalid."""
    try:
        at = datetime.strptime(name[:16], _TIME).replace(tzinfo=UTC)
    except ValueError:
        return None
    return int(at.timestamp()) * 1000 if _NAME.fullmatch(name) else None


def is_snapshot_due(names: Sequence[str], now: int, epoch: int) -> bool:
    """Return whether none of the snapshots `names` is both from today (UTC) and from after the recovery `epoch`.

    A recovery makes a snapshot due so that the newest snapshot never holds abandoned history.
    """
    return not any(max(now - now % DAY_MS, epoch) <= (taken_at(name) or 0) <= now for name in names)


def surplus_snapshots(names: Sequence[str], new: str) -> set[str]:
    """Return which of the snapshots `names` to delete. `new`, the snapshot just taken, is always kept.

    The KEPT_NEWEST newest snapshots are kept too. So is the first of each recent day, so that many backups after a
    mistake do not push out the state before it.
    """
    ordered = sorted(names, reverse=True)
    first_of_day = {name[:8]: name for name in ordered}
    return {*names} - {new, *ordered[:KEPT_NEWEST], *list(first_of_day.values())[:KEPT_DAYS]}


def plan_etcd_recovery(
    plane: ControlPlane, hosts: Sequence[Host], reports: Mapping[int, EtcdReport], held: Mapping[str, Host], named: str
) -> EtcdRecoveryPlan:
    """Choose the host and the data from which etcd is restored.

    `hosts` are the environment's, `reports` their responses by id, and `held` the holders of snapshots by name. `named`
    is the snapshot that the user requested, or empty. Without one, a surviving member's data is preferred to the newest
    snapshot, and the recovery is refused while etcd has a leader.
    """
    snapshots = {name: held[name] for name in sorted(held, reverse=True) if taken_at(name) is not None}
    steps, responding = (
        {each.host_id: each.step for each in plane.hosts},
        [each for each in hosts if each.id in reports],
    )
    survivors = [
        each for each in responding if reports[each.id].written and steps.get(each.id) not in ("learning", "gone")
    ]
    refusal = ""
    if named and named not in snapshots:
        refusal = "no host that answers has this snapshot: see `node kubernetes snapshots`"
    elif not named and any(each.has_leader and each.epoch >= plane.epoch for each in reports.values()):
        refusal = "etcd has its majority, and replaces dead members by itself; to restore older data, name a snapshot"
    elif not responding:
        refusal = "no host of the environment can run etcd now: see `node kubernetes status`"
    elif not survivors and not snapshots:
        refusal = "no host that answers has data or a snapshot of etcd: bring one back, or restore a backup"
    if refusal:
        return EtcdRecoveryPlan(snapshots=snapshots, refusal=refusal)
    silent = tuple(each for each in hosts if each.id not in reports and steps.get(each.id, "gone") != "gone")
    if survivors and not named:
        best = max(
            survivors, key=lambda each: (reports[each.id].epoch, reports[each.id].index, reports[each.id].written)
        )
        return EtcdRecoveryPlan(snapshots=snapshots, founder=best, written=reports[best.id].written, silent=silent)
    name = named or next(iter(snapshots))
    best = max(responding, key=lambda each: (each.state == "active", each.id == snapshots[name].id, -each.id))
    return EtcdRecoveryPlan(snapshots=snapshots, founder=best, snapshot=name, written=taken_at(name), silent=silent)
