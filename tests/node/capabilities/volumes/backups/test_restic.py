"""Real restic on a folder: what it is told, what it answers, and that it ends."""

import json
import os
import shutil
import signal
import socket
import subprocess
from base64 import b64decode
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from hashlib import sha256
from pathlib import Path

import pytest
import trio
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

from node.capabilities.volumes.backups.locks import LockHolders, unlock_wrapper
from node.capabilities.volumes.backups.restic import RepositoryKeys, Restic, ResticError
from node.runtime.processes import open_program

pytestmark = pytest.mark.tier(2)
KEYS = RepositoryKeys(password="open sesame")
FREE_PID = 2**22 + 1
"""Higher than any process id of Linux."""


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


def test_recorded_process_id_counts_only_for_its_repository_while_it_is_free_and_recent(tmp_path: Path) -> None:
    holders, now, free = LockHolders.of_repository(tmp_path, "/a"), datetime.now(UTC), FREE_PID
    assert holders.ended(now) == []
    holders.add(os.getpid())
    holders.add(free)
    assert holders.ended(now) == [free]
    assert LockHolders.of_repository(tmp_path, "/b").ended(now) == []
    assert (holders.ended(now + timedelta(hours=2)), list(holders.folder.iterdir())) == ([], [])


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


async def forge_lock(restic: Restic, hostname: str, pid: int, minutes_old: int) -> Path:
    """Write a lock as "Keys, Encryption and MAC" in restic's design document describes it, and return its file."""
    key = json.loads(await restic.run("--no-lock", "--quiet", "cat", "masterkey", timeout=60))
    time, nonce = datetime.now(UTC) - timedelta(minutes=minutes_old), os.urandom(16)

    def encrypt(secret: str, data: bytes) -> bytes:
        return Cipher(algorithms.AES(b64decode(secret)), modes.CTR(nonce)).encryptor().update(data)

    text = encrypt(key["encrypt"], json.dumps({"time": time.isoformat(), "hostname": hostname, "pid": pid}).encode())
    data = nonce + text + Poly1305.generate_tag(b64decode(key["mac"]["r"]) + encrypt(key["mac"]["k"], bytes(16)), text)
    (file := Path(restic.location, "locks", sha256(data).hexdigest())).write_bytes(data)
    return file


async def test_only_expired_locks_and_those_of_our_own_ended_processes_are_removed(restic: Restic) -> None:
    assert restic.holders is not None
    here = socket.gethostname()
    async with open_program(["sleep", "infinity"]) as bystander:
        locks = {
            "ours": await forge_lock(restic, here, FREE_PID, 1),
            "expired": await forge_lock(restic, "other", 1, 31),
            "other hostname": await forge_lock(restic, "other", FREE_PID, 1),
            "other machine with our hostname": await forge_lock(restic, here, FREE_PID + 1, 1),
            "process id in use again": await forge_lock(restic, here, bystander.pid, 1),
        }
        restic.holders.add(FREE_PID)
        restic.holders.add(bystander.pid)
        await restic.remove_stale_locks()
    assert bystander.returncode == -signal.SIGKILL, "restic's SIGHUP has reached it"
    assert [name for name, file in locks.items() if not file.exists()] == ["ours", "expired"]
    assert restic.holders.ended(datetime.now(UTC)) == [bystander.pid]


async def test_no_lock_is_removed_without_the_filter(restic: Restic, tmp_path: Path) -> None:
    lock = await forge_lock(restic, socket.gethostname(), FREE_PID, 1)
    (tmp_path / "libseccomp.so.2").touch()
    wrapper = ("env", f"LD_LIBRARY_PATH={tmp_path}", *unlock_wrapper([]))
    with pytest.raises(ResticError, match="the package libseccomp2"):
        await replace(restic, wrapper=wrapper).run("unlock", timeout=60)
    assert lock.exists()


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
    assert list(restic.holders.folder.iterdir()) == []
