"""Scheduled backups of the state in a real restic repository."""

import pytest
from msgspec.structs import replace

from node.capabilities.state_backups.part import _store_in_repository
from node.capabilities.state_backups.plan import StateSchedule, file_name
from node.capabilities.volumes.backups.restic import Restic, read_listing
from tests.node.capabilities.state_backups.test_file import HEADER
from tests.node.capabilities.volumes.backups.test_restic import empty as empty, leave_lock, restic as restic

pytestmark = pytest.mark.tier(2)


@pytest.mark.tier(4)
@pytest.mark.parametrize("can_unlock", [True, False])
async def test_backup_succeeds_although_a_lock_postpones_pruning(
    restic: Restic, monkeypatch: pytest.MonkeyPatch, can_unlock: bool
) -> None:
    if not can_unlock:
        monkeypatch.setattr("node.capabilities.volumes.backups.restic.UNLOCK_TIMEOUT", 0.001)
    schedule = StateSchedule("restic:1a5", "", every_ms=1000, keep=1)

    async def back_up(at: int) -> int:
        await _store_in_repository(restic, schedule, replace(HEADER, created=at), file_name(HEADER.cluster, at), b"x")
        return len(read_listing(await restic.run("snapshots", "--json", timeout=60)))

    lock = await leave_lock(restic)
    assert [await back_up(1000), await back_up(2000)] == [1, 2]
    lock.unlink()
    assert await back_up(3000) == 1
