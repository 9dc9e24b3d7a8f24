"""Decides from which data an etcd goes on, by what the hosts say; and the questions about that.  Pure."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

import msgspec

from node.model import ControlPlane, Host

DAY_MS = 86_400_000
KEPT_DAYS = 5
KEPT_NEWEST = 2
"""Also those that backups have asked for, which are read a moment later."""
_NAME = re.compile(r"20[0-9]{6}T[0-9]{6}Z-1h[0-9]{1,18}")
_TIME = "%Y%m%dT%H%M%SZ"


class TakeSnapshot(msgspec.Struct, frozen=True, tag=True):
    """Answered with the name of a new snapshot."""


class AskEtcd(msgspec.Struct, frozen=True, tag=True):
    """Answered with an EtcdReport, by a host that is able to run etcd."""


class EtcdReport(msgspec.Struct, frozen=True, kw_only=True):
    """What a host has of etcd."""

    written: int | None = None
    """When its data were last written; None: it has none that are whole."""
    epoch: int = 0
    """Of the last recovery that it has followed."""
    index: int = 0
    """How far its log goes; 0 if its etcd does not run."""
    has_leader: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class EtcdRecoveryPlan:
    """What a recovery would do."""

    snapshots: Mapping[str, Host]
    """All that there are, with their holders; the newest first."""
    refusal: str = ""
    founder: Host | None = None
    snapshot: str = ""
    """Empty: the founder's own data."""
    written: int | None = None
    silent: tuple[Host, ...] = ()


def snapshot_name(now: int, host_id: int) -> str:
    """Return a name that sorts by time."""
    return f"{datetime.fromtimestamp(now // 1000, UTC):{_TIME}}-1h{host_id}"


def taken_at(name: str) -> int | None:
    """Return None if this is no name of a snapshot."""
    try:
        at = datetime.strptime(name[:16], _TIME).replace(tzinfo=UTC)
    except ValueError:
        return None
    return int(at.timestamp()) * 1000 if _NAME.fullmatch(name) else None


def is_snapshot_due(names: Sequence[str], now: int, epoch: int) -> bool:
    """One a day, and one after a recovery: the newest must not be of the history that was given up."""
    return not any(max(now - now % DAY_MS, epoch) <= (taken_at(name) or 0) <= now for name in names)


def surplus_snapshots(names: Sequence[str], new: str) -> set[str]:
    """The first of a day stays, so that many backups after a mistake do not push out what was before it."""
    ordered = sorted(names, reverse=True)
    first_of_day = {name[:8]: name for name in ordered}
    return {*names} - {new, *ordered[:KEPT_NEWEST], *list(first_of_day.values())[:KEPT_DAYS]}


def plan_etcd_recovery(
    plane: ControlPlane, hosts: Sequence[Host], said: Mapping[int, EtcdReport], held: Mapping[str, Host], named: str
) -> EtcdRecoveryPlan:
    """`hosts` are the environment's, `said` has their answers by id, and `held` the holders of snapshots by name."""
    snapshots = {name: held[name] for name in sorted(held, reverse=True) if taken_at(name) is not None}
    steps, there = {each.host_id: each.step for each in plane.hosts}, [each for each in hosts if each.id in said]
    survivors = [each for each in there if said[each.id].written and steps.get(each.id) not in ("learning", "gone")]
    refusal = ""
    if named and named not in snapshots:
        refusal = "no host that answers has this snapshot: see `node kubernetes snapshots`"
    elif not named and any(each.has_leader and each.epoch >= plane.epoch for each in said.values()):
        refusal = "etcd has its majority, and replaces dead members by itself; to go back in time, name a snapshot"
    elif not there:
        refusal = "no host of the environment can run etcd now: see `node kubernetes status`"
    elif not survivors and not snapshots:
        refusal = "no host that answers has data or a snapshot of etcd: bring one back, or restore a backup"
    if refusal:
        return EtcdRecoveryPlan(snapshots=snapshots, refusal=refusal)
    silent = tuple(each for each in hosts if each.id not in said and steps.get(each.id, "gone") != "gone")
    if survivors and not named:
        best = max(survivors, key=lambda each: (said[each.id].epoch, said[each.id].index, said[each.id].written))
        return EtcdRecoveryPlan(snapshots=snapshots, founder=best, written=said[best.id].written, silent=silent)
    name = named or next(iter(snapshots))
    best = max(there, key=lambda each: (each.state == "active", each.id == snapshots[name].id, -each.id))
    return EtcdRecoveryPlan(snapshots=snapshots, founder=best, snapshot=name, written=taken_at(name), silent=silent)
