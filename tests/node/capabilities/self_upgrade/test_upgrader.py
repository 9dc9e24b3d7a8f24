"""A host's part in an upgrade, with releases that are only folders; tests/e2e/test_self_upgrade.py has real ones."""

import hashlib
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random
from typing import Any

import msgspec
import pytest
import trio
from msgspec.structs import replace

from node import commands as c
from node.capabilities.self_upgrade.archive_store import UpgradeStore
from node.capabilities.self_upgrade.upgrader import PROVEN_AFTER, Upgrader
from node.config import FEATURE_LEVEL
from node.installation.layout import INSTALLED_BY, InstallDir
from node.model import RefusedError
from node.peers.file_transfer import PART_BYTES, PART_REQUEST
from node.state.tables.self_upgrade import MAX_ARCHIVE_BYTES, MAX_ARCHIVES
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.releases import fake_archive
from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, node_id
from tests.node.host.test_agent import until
from tests.node.plan.leader.test_self_upgrade import ARCHIVE, RELEASE, START, upgrade_of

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
    archives = UpgradeStore(folder / "upgrade", NOBODY, at_once)
    upgrader = Upgrader(node_id(1), replica, archives, running, lambda: is_healthy, trio.Event(), Random(1))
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
    old, new = release(folder, "1.0-old"), release(folder, f"9.0-{ARCHIVE.digest[:12]}")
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


async def test_old_release_stays_until_the_barrier_even_if_its_leader_has_finished(
    autojump_clock: object, tmp_path: Path
) -> None:
    replica, place, old, new = await restarted(tmp_path)
    replica.restore(msgspec.structs.replace(replica.state, feature_level=FEATURE_LEVEL - 1))
    async with daemon(replica, new):
        await until(lambda: replica.status == "done", seconds=60)
        replica.apply(c.EndClusterUpgrade(number=1))
        replica.apply(c.FinishClusterUpgrade())
        await trio.sleep(600)
        assert place.releases() == [old, new]
        replica.apply(c.MigrateState(level=FEATURE_LEVEL))
        await until(lambda: place.releases() == [new], seconds=600)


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
        (uploaded := tmp_path / "upgrade" / "next.xz").touch()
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


async def test_host_that_gets_no_archive_stops_the_upgrade(autojump_clock: object, tmp_path: Path) -> None:
    replica = Replica(grown(1))
    replica.apply(START)
    async with daemon(replica, release(tmp_path, "1.0-old")):
        await until(lambda: replica.status == "failed", seconds=60)
    assert "did not get the archive" in upgrade_of(replica.state).message


async def test_host_without_an_archive_for_its_architecture_stops_the_upgrade_before_any_restart(
    autojump_clock: object, tmp_path: Path
) -> None:
    replica = Replica(grown(1))
    replica.apply(replace(START, release=replace(RELEASE, archives=(replace(ARCHIVE, architecture="other"),))))
    async with daemon(replica, release(tmp_path, "1.0-old")) as upgrader:
        await until(lambda: replica.status == "failed")
    assert "one archive for each architecture" in upgrade_of(replica.state).message
    assert (upgrade_of(replica.state).state, upgrader.trial) == ("failed", None)


def small_archive(version: str = "9.0", **more: Any) -> tuple[bytes, str]:
    """Return an archive of three parts, and its digest."""
    content = fake_archive(version, files={"noise": Random(1).randbytes(2 * PART_BYTES)}, **more)
    return content, hashlib.sha256(content).hexdigest()


async def test_archive_goes_from_host_to_host_and_other_bytes_are_not_kept(tmp_path: Path) -> None:
    class Link:
        async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
            return await source.answer(NOBODY, PART_REQUEST.decode(payload))

    content, digest = small_archive()
    source, other = (UpgradeStore(tmp_path / name, Link(), at_once) for name in ("source", "other"))
    await source.add(digest, 0, content)
    found = await source.complete([digest])
    (archive,) = found.archives
    assert (found.version, found.feature_level, archive.size) == ("9.0", 7, len(content))
    await other.fetch(archive, node_id(1))
    assert other.path(digest).read_bytes() == content
    source.path(digest).write_bytes(small_archive(level=8)[0])
    with pytest.raises(RefusedError, match="another digest"):
        await other.fetch(archive, node_id(1))
    assert not [*other.folder.iterdir()]


async def test_store_takes_no_gaps_no_paths_no_other_files_and_not_too_much(tmp_path: Path) -> None:
    store = UpgradeStore(tmp_path, NOBODY, at_once)
    content, digest = b"PK", hashlib.sha256(b"PK").hexdigest()
    for words, name, offset in (("before", digest, 5), ("64 hex", "../x", 0), ("at most", digest, MAX_ARCHIVE_BYTES)):
        with pytest.raises(RefusedError, match=words):
            await store.add(name, offset, b"x")
    with pytest.raises(DecodeError):
        await store.answer(NOBODY, PART_REQUEST.decode(bytes(8) + b"../identity"))
    await store.add(digest, 0, content)
    with pytest.raises(RefusedError, match="no archive of Corral"):
        await store.complete([digest])
    assert not [*tmp_path.iterdir()]


async def test_store_keeps_the_latest_files_and_makes_one_release_of_them(tmp_path: Path) -> None:
    store = UpgradeStore(tmp_path, NOBODY, at_once)
    files = [small_archive("8.0"), small_archive(architecture="x86_64"), small_archive(architecture="aarch64")]
    await store.add("0" * 64, 0, b"an upload that was given up")
    os.utime(*tmp_path.iterdir(), (0, 0))
    for content, digest in files:
        await store.add(digest, 0, content)
    digests = [digest for _, digest in files]
    assert len([*tmp_path.iterdir()]) == MAX_ARCHIVES
    with pytest.raises(RefusedError, match="different releases"):
        await store.complete(digests)
    found = await store.complete(digests[1:])
    assert [each.architecture for each in found.archives] == ["x86_64", "aarch64"]
    assert (found.archive_for("aarch64"), found.archive_for("riscv64")) == (found.archives[1], None)
