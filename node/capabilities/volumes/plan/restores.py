"""Chooses the snapshots for a restore, for the rescue of a dead host's data, and for a clone. Pure.

The command line and the API share these rules, so volumes, snapshots and standbys are in the API's JSON form.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Json = dict[str, Any]


@dataclass(frozen=True, slots=True)
class RescuePlan:
    """From where each volume of a dead host comes back."""

    latest: dict[str, Json | None]
    """The latest backup of each volume, by its name in Docker."""
    failovers: list[Json]
    """The standbys whose stacks start from their copy."""
    restores: dict[str, Json]
    """The snapshots that the target restores, by volume."""
    lost: list[str]
    """The volumes that do not come back, each with the reason in brackets."""
    warnings: list[str]


@dataclass(frozen=True, slots=True)
class CloneDataPlan:
    """From where the volumes of a clone get their data."""

    snapshots: dict[str, Json]
    """By the source's volume; one without a whole backup is missing."""
    restores: dict[str, dict[str, str]]
    """By the name of the host that restores them, the ids of the snapshots by the clone's volume."""
    warnings: list[str]


def consistency_group(known: Sequence[Json], volume: Json) -> list[Json]:
    """Return `volume` and the others to which the same containers write, such as a database's data and its log."""
    key = volume.get("consistencyGroup")
    return [each for each in known if each["consistencyGroup"] == key] if key else [volume]


def latest_snapshot(
    snapshots: Sequence[Json], known: Sequence[Json], volume: Json, environment: str, *, alone: bool = False
) -> Json | None:
    """Return a volume's latest snapshot, preferring those of this environment.

    Unless the volume is restored `alone`, backups of its whole consistency group are preferred to later ones of a part.
    If several hosts have a volume of this name, only snapshots from the same host count. Torn ones never do: their
    backup has not finished.
    """
    snapshots = [each for each in snapshots if not each.get("isTorn")]
    title, host = volume["volume"], volume["host"]
    is_per_host = sum(each["volume"] == title for each in known) > 1
    own = [each for each in snapshots if each["volume"] == title and (each["host"] == host or not is_per_host)]
    saved = {(each.get("backup"), each["volume"]) for each in snapshots}
    group = [volume] if alone else consistency_group(known, volume)

    def rank(snapshot: Json) -> tuple[bool, bool, int]:
        is_whole = all((snapshot.get("backup"), each["volume"]) in saved for each in group)
        return snapshot["environment"] == environment, is_whole, snapshot["time"]

    return max(own, key=rank, default=None)


def mixed_backups_warning(known: Sequence[Json], chosen: Mapping[str, Json]) -> list[str]:
    """Return a warning for each container to which the `chosen` snapshots, by volume, give data of several times.

    `known` lists the volumes of one host. Consistency groups are checked too, since their containers may be gone.
    """
    related = defaultdict[str, list[str]](list)
    for each in known:
        for key in filter(None, (each["consistencyGroup"], *each["writers"])):
            related[key].append(each["volume"])
    mixed = list[str]()
    for titles in dict.fromkeys(map(tuple, related.values())):
        backups = {chosen[title].get("backup") or title if title in chosen else None for title in titles}
        if len(backups) > 1:
            mixed.append(", ".join(titles))
    return [f"{each} may not be of the same instant, which corrupts a database that spans them" for each in mixed]


def pick_rescue_snapshot(
    snapshots: Sequence[Json], known: Sequence[Json], volume: Json, environment: str
) -> Json | None:
    """Return the snapshot from which to restore `volume` of a dead host: its latest, or None if it has none.

    Only snapshots taken in the environment with the uuid `environment` count, since a volume of the same name elsewhere
    holds other data. `known` lists all volumes of the environment: if several hosts have one of this name, only
    snapshots from the volume's own host count. Backups of the volume's whole consistency group are preferred.
    """
    return latest_snapshot(
        [each for each in snapshots if each["environment"] == environment], known, volume, environment
    )


def newer_standbys(standbys: Sequence[Json], latest: dict[str, Json | None]) -> list[Json]:
    """Return the standbys whose copy is newer than the backup of any of its volumes. `latest` is by Docker's name."""

    def is_newer(row: Json) -> bool:
        backups = [latest.get(name) for name in row["volumes"]]
        return any(each is None or each["time"] <= row["copiedTS"] for each in backups)

    return [row for row in standbys if row["copyHostId"] and is_newer(row)]


def plan_rescue(
    known: Sequence[Json],
    snapshots: Sequence[Json],
    standbys: Sequence[Json],
    *,
    dead_id: str,
    target_id: str,
    environment: str,
) -> RescuePlan:
    """Return the newest source of each volume of a dead host: a standby copy, or a backup that the target restores.

    `known` lists all volumes of the environment with the uuid `environment`. `standbys` are those of the dead host
    whose copy is on a host that is up.
    """
    own = [each for each in known if each["hostId"] == dead_id and not each["isShared"]]
    latest = {each["name"]: pick_rescue_snapshot(snapshots, known, each, environment) for each in own}
    failovers = newer_standbys(standbys, latest)
    copied = {name for row in failovers for name in row["copiedVolumes"]}
    taken = {each["volume"]: each["host"] for each in known if each["hostId"] == target_id}
    others, restores, lost = [each for each in own if each["name"] not in copied], {}, []
    for each in others:
        if (title := each["volume"]) not in taken and (snapshot := latest[each["name"]]):
            restores[title] = snapshot
        else:
            lost.append(f"{title} ({f'{taken[title]} has its own' if title in taken else 'no backup'})")
    return RescuePlan(latest, failovers, restores, lost, mixed_backups_warning(others, restores))


def _groups(volumes: Sequence[Json], *, by_writers: bool) -> list[list[Json]]:
    """Group volumes by consistency group and, with `by_writers`, by every container that writes to them."""

    def ties(volume: Json) -> set[str]:
        return {volume["consistencyGroup"], *(volume["writers"] if by_writers else ())}

    groups: list[list[Json]] = []
    for volume in volumes:
        tied = [group for group in groups if any(ties(each) & ties(volume) for each in group)]
        groups = [group for group in groups if group not in tied]
        groups.append([*(each for group in tied for each in group), volume])
    return groups


def _newest_whole(group: Sequence[Json], snapshots: Sequence[Json]) -> dict[str, Json]:
    """Return the snapshots of the newest backup that has all volumes of `group`, by volume; empty if there is none."""
    titles, backups = {each["volume"] for each in group}, defaultdict[tuple[str, str], dict[str, Json]](dict)
    for each in snapshots:
        if each["volume"] in titles and not each.get("isTorn"):
            backups[each.get("backup") or each["id"], each["host"]][each["volume"]] = each
    whole = (each for each in backups.values() if each.keys() == titles)
    return max(whole, key=lambda backup: max(each["time"] for each in backup.values()), default={})


def pick_clone_snapshots(volumes: Sequence[Json], snapshots: Sequence[Json]) -> dict[str, Json]:
    """Return the snapshot for each of `volumes` that has one. All volumes of a container come from one backup.

    If containers share a volume and no backup has all of theirs, each consistency group takes its own newest backup.
    """
    chosen: dict[str, Json] = {}
    for group in _groups(volumes, by_writers=True):
        if whole := _newest_whole(group, snapshots):
            chosen |= whole
            continue
        for part in _groups(group, by_writers=False):
            chosen |= _newest_whole(part, snapshots)
    return chosen


def plan_clone_data(
    known: Sequence[Json], snapshots: Sequence[Json], names: Mapping[str, str], environment: str
) -> CloneDataPlan:
    """Return the restores for a clone; `names` has its volumes by those of its source.

    Raises ValueError if several hosts have one of the source's volumes.
    """
    volumes = [each for each in known if each["volume"] in names]
    homes = {each["volume"]: each["host"] for each in volumes}
    if spread := [each["volume"] for each in volumes if each["host"] != homes[each["volume"]]]:
        raise ValueError(f"several hosts have a volume {spread[0]}")
    chosen = pick_clone_snapshots(volumes, [each for each in snapshots if each["environment"] == environment])
    by_host = defaultdict[str, dict[str, str]](dict)
    for title, snapshot in chosen.items():
        # A snapshot of a file system exists only on its host. A backup goes where the source's rules have put its data.
        by_host[snapshot["host"] if snapshot["mode"] == "snapshot" else homes[title]][names[title]] = snapshot["id"]
    return CloneDataPlan(chosen, dict(by_host), mixed_backups_warning(volumes, chosen))
