"""Which snapshot a rescue takes, and which volumes a backup takes together."""

import pytest

from node.capabilities.volumes.plan.restores import pick_rescue_snapshot
from node.cli.commands.volume_backups import (
    group_for_backup,
    mixed_backups_warning,
    newer_snapshot_notes,
    pick_snapshots,
)
from node.cli.errors import CliError

DB = {"volume": "db", "host": "h2", "consistencyGroup": "", "writers": []}


def test_a_rescue_takes_no_snapshot_of_another_environment_for_a_backup() -> None:
    """Else a host whose data has no backup would be removed without --lose-data, and its service get another's data."""
    own, other = {**DB, "environment": "ours", "time": 1}, {**DB, "environment": "staging", "time": 2}
    assert pick_rescue_snapshot([other], [DB], DB, "ours") is None
    assert pick_rescue_snapshot([own, other], [DB], DB, "ours") == own
    assert pick_rescue_snapshot([own, {**own, "time": 10**12, "isTorn": True}], [DB], DB, "ours") == own


def test_a_stack_is_backed_up_service_by_service_and_each_volume_once() -> None:
    users = {"data": "shop/db", "wal": "shop/db shop/archive", "old": "shop/archive", "up": "shop/web", "x": "shop2/db"}
    known = [{**DB, "hostId": "1h2", "volume": name, "name": name, "users": own.split()} for name, own in users.items()]
    groups = group_for_backup(known, ["shop"])
    assert [{name for _, name in each} for each in groups] == [{"data", "wal", "old"}, {"up"}]


GROUP = [{"volume": name, "host": "h1", "consistencyGroup": "db", "writers": []} for name in ("data", "log")]
SNAPSHOTS = [
    {"id": f"{name}{at}", "volume": name, "backup": str(at), "time": at, "host": "h1", "environment": "ours"}
    for name, at in (("data", 1), ("log", 1), ("data", 2), ("log", 2), ("data", 3))
]


@pytest.mark.parametrize(
    ("size", "wanted", "ids"), [(2, None, ["data2", "log2"]), (2, "log1", ["data1", "log1"]), (1, None, ["data3"])]
)
def test_volumes_of_one_container_are_restored_from_one_backup(size: int, wanted: str | None, ids: list[str]) -> None:
    assert [each["id"] for each in pick_snapshots(SNAPSHOTS, GROUP, GROUP[:size], wanted, "ours").values()] == ids


def test_backup_of_a_part_serves_neither_a_restore_nor_a_rescue_of_the_whole() -> None:
    assert [pick_rescue_snapshot(SNAPSHOTS, GROUP, each, "ours") for each in GROUP] == SNAPSHOTS[2:4]
    with pytest.raises(CliError, match="no such backup of log"):
        pick_snapshots(SNAPSHOTS, GROUP, GROUP, "data3", "ours")


@pytest.mark.parametrize(("ids", "warns"), [(["data2"], True), (["data3", "log2"], True), (["data2", "log2"], False)])
def test_volumes_of_one_writer_from_different_times_are_named_across_groups(ids: list[str], warns: bool) -> None:
    writers = {"data": ["db"], "log": ["db", "archiver"], "uploads": ["web"]}
    known = [{"volume": name, "consistencyGroup": f"of {name}", "writers": own} for name, own in writers.items()]
    chosen = {str(each["volume"]): each for each in SNAPSHOTS if each["id"] in ids}
    assert ("data, log may not be of the same instant" in str(mixed_backups_warning(known, chosen))) == warns


def test_newer_snapshot_that_is_passed_over_is_named() -> None:
    listed = [each | {"mode": "paused"} for each in SNAPSHOTS]
    (note,) = newer_snapshot_notes(listed, pick_snapshots(listed, GROUP, GROUP, None, "ours"))
    assert "restore data --only --snapshot data3" in note
    assert not mixed_backups_warning([DB], {"db": listed[0]})
