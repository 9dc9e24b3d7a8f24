"""What the API says of the backups of a volume."""

from tests.node.api.client import Client
from tests.node.state.tables.test_volume_backups import HOUR, report, task, with_database


async def test_the_last_backup_of_a_volume_is_the_last_one_that_succeeded() -> None:
    replica, expected = with_database(), None
    for outcome in ("failed", "done", "failed", "done", "running"):
        replica.now += HOUR
        replica.apply(task())
        report(replica, outcome)
        expected = replica.now if outcome == "done" else expected
        (volume,) = (await Client(replica, is_local=True).get("/v1/volumes")).body["data"]
        assert volume.get("lastBackupTS") == expected
