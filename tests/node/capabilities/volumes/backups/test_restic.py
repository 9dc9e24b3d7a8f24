"""Real restic on a folder: what it is told, what it answers, and that it ends."""

import os
import shutil
import signal
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trio

from node.capabilities.volumes.backups import restic as restic_module
from node.capabilities.volumes.backups.restic import RepositoryKeys, RepositoryLock, Restic, ResticError, should_unlock

pytestmark = pytest.mark.tier(2)
KEYS = RepositoryKeys(password="open sesame")


@pytest.fixture(scope="module")
def empty(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("restic") / "repository"
    trio.run(lambda: Restic(str(folder), KEYS).check(may_create=True))
    return folder


@pytest.fixture
def restic(empty: Path, tmp_path: Path) -> Restic:
    return Restic(str(shutil.copytree(empty, tmp_path / "repository")), KEYS)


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
        ([("here", 29)], False),
        ([("other", 29)], False),
        ([("here", 31)], True),
        ([("other", 31), ("other", 1)], True),
        ([("other", 31), ("here", 1)], False),
    ],
)
def test_locks_are_judged_only_by_their_age(locks: list[tuple[str, int]], expected: bool) -> None:
    now = datetime(2027, 1, 1, tzinfo=UTC)
    found = [RepositoryLock(now - timedelta(minutes=age), hostname) for hostname, age in locks]
    assert should_unlock(found, "here", now) == expected


async def leave_lock(restic: Restic) -> list[Path]:
    """Kill a backup that holds its lock, and return the lock's file."""
    words = ["restic", "--no-cache", "-r", restic.location, "backup", "--stdin"]
    env = {**os.environ, "RESTIC_PASSWORD": KEYS.password}
    with subprocess.Popen(words, env=env, stdin=subprocess.PIPE, start_new_session=True) as process:
        try:
            with trio.fail_after(60):
                while not (locks := list(Path(restic.location).glob("locks/" + "[0-9a-f]" * 64))):
                    await trio.sleep(0.02)
        finally:
            os.killpg(process.pid, signal.SIGKILL)
    return locks


async def test_recent_lock_stays_although_this_machine_has_no_process_with_its_id(
    restic: Restic, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That is also how the running backup of another machine with the same hostname looks."""
    monkeypatch.setattr(restic_module, "LOCK_RETRY", 0.0)
    (lock,) = await leave_lock(restic)
    attempts = list[None]()
    with trio.CancelScope() as scope:

        def count() -> None:
            attempts.append(None)
            if len(attempts) == 2:
                scope.cancel()

        await restic.run("prune", timeout=60, on_locked=count)
    assert (scope.cancelled_caught, lock.exists()) == (True, True)


async def test_expired_lock_is_removed(restic: Restic, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restic_module, "LOCK_RETRY", 0.0)
    monkeypatch.setattr(restic_module, "LOCK_LIFETIME", timedelta(0))  # Restic then agrees, as the process is gone.
    (lock,) = await leave_lock(restic)
    await restic.run("prune", timeout=60)
    assert not lock.exists()
