"""Which snapshot a rescue takes, and which volumes a backup takes together."""

from node.cli.commands.volume_backups import group_for_backup, pick_rescue_snapshot

DB = {"volume": "db", "host": "h2"}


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
