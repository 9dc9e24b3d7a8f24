"""Real restic on a folder: what it is told, what it answers, and that it ends."""

import os
import shutil
import signal
import subprocess
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import pytest
import trio

from node.capabilities.volumes.backups.locks import LockHolders, RepositoryLock, should_unlock
from node.capabilities.volumes.backups.restic import RepositoryKeys, Restic, ResticError
from node.runtime.processes import open_program

pytestmark = pytest.mark.tier(2)
KEYS = RepositoryKeys(password="open sesame")


@pytest.fixture(scope="module")
def empty(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("restic") / "repository"
    trio.run(lambda: Restic(str(folder), KEYS).check(may_create=True))
    return folder


@pytest.fixture
def restic(empty: Path, tmp_path: Path) -> Restic:
    return Restic(str(shutil.copytree(empty, tmp_path / "repository")), KEYS, None, LockHolders(tmp_path / "holders"))


async def test_what_goes_in_comes_out_within_a_bound(restic: Restic) -> None:
    await restic.run("backup", "--stdin", "--stdin-filename", "a", stdin=b"x" * 500_000, timeout=60)
    assert await restic.run("dump", "latest", "a", timeout=60) == b"x" * 500_000
    with pytest.raises(ResticError, match="more than 1000 bytes"):
        await restic.run("dump", "latest", "a", timeout=60, most_bytes=1000)


async def test_a_wrong_password_creates_nothing(restic: Restic) -> None:
    config = Path(restic.location, "config").read_bytes()
    with pytest.raises(ResticError, match="wrong password"):
        await Restic(restic.location, RepositoryKeys(password="other")).check(may_create=True)
    assert Path(restic.location, "config").read_bytes() == config
    assert "sesame" not in repr(restic) + repr(KEYS)


async def test_a_missing_restic_is_named_with_its_package(restic: Restic, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/nowhere")
    with pytest.raises(ResticError, match="apt-get install restic"):
        await restic.check()


async def test_a_server_that_never_answers_leaves_no_process() -> None:
    with trio.socket.socket() as silent:
        await silent.bind(("127.0.0.1", 0))
        silent.listen()
        mark = f"mark-{silent.getsockname()[1]}"
        keys = RepositoryKeys(password="p", access_key="a", secret_key="s")
        restic = Restic(f"s3:http://127.0.0.1:{silent.getsockname()[1]}/bucket", keys)
        with pytest.raises(ResticError, match="not finished in 1 s"):
            await restic.run("snapshots", "--tag", mark, timeout=1)
    assert (await trio.run_process(["pgrep", "-f", mark], check=False, stdout=subprocess.DEVNULL)).returncode == 1


@pytest.mark.parametrize(
    ("locks", "expected"),
    [
        ([], False),
        ([("here", 29, 1)], False),
        ([("here", 29, 7)], True),
        ([("here", 29, 7), ("here", 1, 1)], False),
        ([("other", 29, 7)], False),
        ([("here", 31, 1)], True),
        ([("other", 31, 1), ("other", 1, 1)], True),
        ([("other", 31, 1), ("here", 1, 1)], False),
    ],
)
def test_restic_tests_no_process_but_our_own_ended_ones(locks: list[tuple[str, int, int]], expected: bool) -> None:
    now = datetime(2027, 1, 1, tzinfo=UTC)
    found = [RepositoryLock(now - timedelta(minutes=age), hostname, pid) for hostname, age, pid in locks]
    assert should_unlock(found, "here", {7}, now) == expected


def test_recorded_process_id_counts_only_while_it_is_free_and_recent(tmp_path: Path) -> None:
    holders, now, free = LockHolders(tmp_path / "holders"), datetime.now(UTC), 2**22 + 1
    assert holders.ended(now) == set()
    holders.add(os.getpid())
    holders.add(free)
    assert holders.ended(now) == {free}
    assert (holders.ended(now + timedelta(days=3)), list(holders.folder.iterdir())) == (set(), [])


async def wait_for_lock(restic: Restic) -> Path:
    with trio.fail_after(60):
        while not (locks := list(Path(restic.location).glob("locks/" + "[0-9a-f]" * 64))):
            await trio.sleep(0.01)
    return locks[0]


async def leave_lock(restic: Restic) -> Path:
    """Kill a backup that Corral has not started while it holds its lock, and return the lock's file."""
    words = ["restic", "--no-cache", "-r", restic.location, "backup", "--stdin"]
    async with open_program(words, env={**os.environ, "RESTIC_PASSWORD": KEYS.password}):
        return await wait_for_lock(restic)


async def test_lock_of_an_unknown_process_stays_until_it_expires(
    restic: Restic, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The running backup of another machine with the same hostname looks the same."""
    lock = await leave_lock(restic)
    await restic.remove_stale_locks()
    assert lock.exists()
    monkeypatch.setattr("node.capabilities.volumes.backups.locks.LOCK_LIFETIME", timedelta(0))
    await restic.remove_stale_locks()
    assert not lock.exists()


async def test_lock_of_our_own_killed_process_does_not_delay_the_next_command(restic: Restic) -> None:
    assert restic.holders is not None
    os.mkfifo(fifo := restic.holders.folder.with_name("password"))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(restic.run, "key", "passwd", "--new-password-file", str(fifo), timeout=60))
        lock = await wait_for_lock(restic)
        (record,) = restic.holders.folder.iterdir()
        nursery.cancel_scope.cancel()
        os.kill(int(record.name), signal.SIGKILL)
    assert lock.exists()
    await restic.run("prune", timeout=60)
    assert list(restic.holders.folder.iterdir()) == [record]
