"""A host's part in an upgrade, with releases that are only folders; tests/e2e/test_self_upgrade.py has real ones."""

import hashlib
import io
import zipfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random
from typing import Any

import pytest
import trio

from node import commands as c
from node.capabilities.self_upgrade.upgrader import PROVEN_AFTER, Upgrader
from node.capabilities.self_upgrade.wheel_store import WheelStore
from node.installation.layout import INSTALLED_BY, InstallDir
from node.installation.offered_wheel import MAX_FILES, MAX_UNPACKED_BYTES, describe_wheel
from node.model import RefusedError
from node.peers.file_transfer import PART_BYTES, PART_REQUEST
from node.state.tables.self_upgrade import MAX_WHEEL_BYTES
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, node_id
from tests.node.host.test_agent import until
from tests.node.plan.leader.test_self_upgrade import START, WHEEL, upgrade_of

pytestmark = pytest.mark.tier(2)

NOBODY: Any = None


class Replica(FakeReplica):
    async def linearizable_read(self, timeout: float) -> None:
        await trio.lowlevel.checkpoint()

    @property
    def status(self) -> str:
        return upgrade_of(self.state).of_host(1).status


async def at_once(function: Any, *args: Any) -> Any:
    return function(*args)


def release(folder: Path, name: str, method: str = "installer") -> Path:
    path = folder / "releases" / name
    path.mkdir(parents=True)
    (path / INSTALLED_BY).write_text(method)
    return path


def upgrader_of(replica: Any, folder: Path, running: Path, *, is_healthy: bool = True) -> Upgrader:
    wheels = WheelStore(folder / "upgrade", NOBODY, at_once)
    upgrader = Upgrader(node_id(1), replica, wheels, running, lambda: is_healthy, trio.Event(), Random(1))
    replica.listeners.append(lambda state, changes: upgrader.wakeup.set())
    return upgrader


@asynccontextmanager
async def daemon(replica: Replica, running: Path, *, is_healthy: bool = True) -> AsyncIterator[Upgrader]:
    upgrader = upgrader_of(replica, running.parent.parent, running, is_healthy=is_healthy)
    async with trio.open_nursery() as nursery:
        await nursery.start(upgrader.run)
        yield upgrader
        nursery.cancel_scope.cancel()


async def restarted(folder: Path) -> tuple[Replica, InstallDir, Path, Path]:
    """Return a host whose daemon has just stopped for its turn, with its old and its new release."""
    replica, place = Replica(grown(1)), InstallDir(folder)
    old, new = release(folder, "1.0-old"), release(folder, f"9.0-{WHEEL.digest[:12]}")
    place.make_current(old)
    replica.apply(START)
    async with daemon(replica, old) as upgrader:
        await until(lambda: replica.status == "ready")
        assert not upgrader.stop.is_set()
        replica.apply(c.GiveUpgradeTurn(number=1, host_id=1))
        await upgrader.stop.wait()
    assert upgrader.trial is not None
    assert upgrader.trial.release == new
    return replica, place, old, new


async def test_current_moves_once_the_new_release_is_healthy_and_the_old_one_goes_at_the_finish(
    autojump_clock: object, tmp_path: Path
) -> None:
    replica, place, old, new = await restarted(tmp_path)
    async with daemon(replica, new, is_healthy=False):
        await trio.sleep(60)
    assert (replica.status, place.current_release()) == ("restarting", old)
    async with daemon(replica, new):  # It crashes soon after its start.
        await trio.sleep(PROVEN_AFTER - 1)
    assert (replica.status, place.current_release()) == ("restarting", old)
    async with daemon(replica, new):
        await until(lambda: replica.status == "done", seconds=60)
        replica.apply(c.EndClusterUpgrade(number=1))
        await trio.sleep(60)
        assert (place.current_release(), place.releases()) == (new, [old, new])
        replica.apply(c.FinishClusterUpgrade())
        (uploaded := tmp_path / "upgrade" / "next.whl").touch()
        await until(lambda: [*new.parent.iterdir()] == [new])
        assert uploaded.exists()
    by_hand = release(tmp_path, "10.0-later")
    async with daemon(replica, new):
        await trio.sleep(60)
    assert by_hand.exists()


async def test_power_loss_in_the_trial_is_a_failure_and_no_second_restart(
    autojump_clock: object, tmp_path: Path
) -> None:
    replica, place, old, _ = await restarted(tmp_path)
    async with daemon(replica, old) as upgrader:
        await until(lambda: replica.status == "failed")
    assert "was interrupted" in upgrade_of(replica.state).message
    assert (upgrader.trial, place.current_release()) == (None, old)


async def test_host_of_a_package_says_so_and_does_nothing(autojump_clock: object, tmp_path: Path) -> None:
    replica = Replica(grown(1))
    replica.apply(START)
    async with daemon(replica, release(tmp_path, "corral", "deb")):
        await until(lambda: replica.status == "manual")
    assert upgrade_of(replica.state).of_host(1).message == "deb"


async def test_host_that_gets_no_wheel_stops_the_upgrade(autojump_clock: object, tmp_path: Path) -> None:
    replica = Replica(grown(1))
    replica.apply(START)
    async with daemon(replica, release(tmp_path, "1.0-old")):
        await until(lambda: replica.status == "failed", seconds=60)
    assert "did not get the wheel" in upgrade_of(replica.state).message


def small_wheel(name: str = "corral", level: int = 7) -> tuple[bytes, str]:
    """Return what looks like a wheel of three parts, and its digest."""
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr(f"{name}-9.0.dist-info/METADATA", bytes(2 * PART_BYTES))
        archive.writestr("node/config.py", f'VERSION = "9.0"\nFEATURE_LEVEL = {level}\n')
    return file.getvalue(), hashlib.sha256(file.getvalue()).hexdigest()


async def test_wheel_goes_from_host_to_host_and_other_bytes_are_not_kept(tmp_path: Path) -> None:
    class Link:
        async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
            return await source.answer(NOBODY, PART_REQUEST.decode(payload))

    content, digest = small_wheel()
    source, other = (WheelStore(tmp_path / name, Link(), at_once) for name in ("source", "other"))
    await source.add(digest, 0, content)
    wheel = await source.complete(digest)
    assert (wheel.version, wheel.feature_level, wheel.size) == ("9.0", 7, len(content))
    await other.fetch(wheel, node_id(1))
    assert other.path(digest).read_bytes() == content
    source.path(digest).write_bytes(small_wheel(level=8)[0])
    with pytest.raises(RefusedError, match="another digest"):
        await other.fetch(wheel, node_id(1))
    assert not [*other.folder.iterdir()]


async def test_store_takes_no_gaps_no_paths_no_other_packages_and_not_too_much(tmp_path: Path) -> None:
    store = WheelStore(tmp_path, NOBODY, at_once)
    content, digest = small_wheel("requests")
    for words, name, offset in (("before", digest, 5), ("64 hex", "../x", 0), ("at most", digest, MAX_WHEEL_BYTES)):
        with pytest.raises(RefusedError, match=words):
            await store.add(name, offset, b"x")
    with pytest.raises(DecodeError):
        await store.answer(NOBODY, PART_REQUEST.decode(bytes(8) + b"../identity"))
    await store.add("0" * 64, 0, b"an upload that was given up")
    await store.add(digest, 0, content)
    with pytest.raises(RefusedError, match="no wheel of Corral"):
        await store.complete(digest)
    assert not [*tmp_path.iterdir()]


@pytest.mark.parametrize(
    ("method", "files", "size", "is_taken"),
    [
        (zipfile.ZIP_DEFLATED, 2, 1, True),
        (zipfile.ZIP_DEFLATED, 2, MAX_UNPACKED_BYTES // 2, False),
        (zipfile.ZIP_STORED, MAX_FILES, 0, False),
        (zipfile.ZIP_BZIP2, 1, 1, False),
    ],
)
def test_zip_bomb_is_no_wheel(tmp_path: Path, method: int, files: int, size: int, is_taken: bool) -> None:
    content, digest = small_wheel()
    (path := tmp_path / "wheel").write_bytes(content)
    with zipfile.ZipFile(path, "a", method) as archive:
        for each in range(files):
            archive.writestr(str(each), b"")
            archive.getinfo(str(each)).file_size = size
    assert (describe_wheel(path, digest) is not None) == is_taken
