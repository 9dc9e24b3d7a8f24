"""Which snapshot a rescue takes."""

from node.cli.commands.volume_backups import pick_rescue_snapshot

DB = {"volume": "db", "host": "h2"}


def test_a_rescue_takes_no_snapshot_of_another_environment_for_a_backup() -> None:
    """Else a host whose data has no backup would be removed without --lose-data, and its service get another's data."""
    own, other = {**DB, "environment": "ours", "time": 1}, {**DB, "environment": "staging", "time": 2}
    assert pick_rescue_snapshot([other], [DB], DB, "ours") is None
    assert pick_rescue_snapshot([own, other], [DB], DB, "ours") == own
    assert pick_rescue_snapshot([own, {**own, "time": 10**12, "isTorn": True}], [DB], DB, "ours") == own
