"""Real rsync between the engines of two lab hosts: what a copy keeps, and what it must not miss or follow."""

import os
import stat
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from pathlib import Path
from uuid import uuid4

import pytest
import trio

from node.engine.dockerd import DockerEngine
from node.engine.leftovers import find_in_engine, remove_from_engine
from node.ports import EngineError
from node.volume_ports import CopyPass
from scripts.lablib import Lab
from tests.labs import own_lab
from tests.live.engine_lab import close

NAME, MOVE = "rows", str(uuid4())
BIND_SERVICE = bytes.fromhex("0100000200040000000000000000000000000000")
"""A file capability, as `setcap` writes it."""


@dataclass
class Pair:
    """The engines of a source and a target."""

    lab: Lab
    source: DockerEngine
    target: DockerEngine

    def folder(self, host: str) -> Path:
        """Return the files of the volume, which is made if it is not there."""
        self.lab.exec(host, ["docker", "volume", "create", NAME])
        found = self.lab.exec(host, ["docker", "volume", "inspect", "--format", "{{.Mountpoint}}", NAME])
        return self.lab.space(host).path(found.stdout.strip())

    async def copy(self, *, is_last: bool) -> None:
        (there, arrives), (back, returns) = (trio.open_memory_channel[bytes](4) for _ in range(2))
        digests = set()

        async def receive() -> None:
            job = CopyPass(MOVE, (NAME,), False, is_last)
            digests.add(await self.target.copier().copy(job, arrives.receive, back.send))
            await back.send(b"")

        await self.target.copier().make_room(MOVE, [NAME], overwrites=False)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(receive)
            job = CopyPass(MOVE, (NAME,), True, is_last)
            digests.add(await self.source.copier().copy(job, returns.receive, there.send))
        assert len(digests) == 1


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with own_lab("rsync", 2) as made:
        yield made


@pytest.fixture
async def pair(lab: Lab) -> AsyncIterator[Pair]:
    engines = {
        host: DockerEngine("c", resolv_dir=lab.layout.folder / host / "resolv", url=f"unix://{lab.docker_socket(host)}")
        for host in ("h1", "h2")
    }
    yield Pair(lab, *engines.values())
    for engine in engines.values():
        await engine.copier().tidy(())
        await engine.remove_volume(NAME)
        close(engine)


def described(top: Path) -> dict[Path, object]:
    found: dict[Path, object] = {}
    for path in (top, *top.rglob("*")):
        it = path.lstat()
        content = path.read_bytes() if stat.S_ISREG(it.st_mode) else path.is_symlink() and path.readlink()
        names = os.listxattr(path, follow_symlinks=False)
        attributes = {name: os.getxattr(path, name, follow_symlinks=False) for name in names}
        inode = it.st_mode, it.st_uid, it.st_gid, it.st_nlink, it.st_mtime_ns
        found[path.relative_to(top)] = inode, content, attributes
    return found


def fill(top: Path, outside: Path) -> None:
    for name in ("program", "same size", "odd\nname", "goes", "left/file", "right/file", "becomes a link/file"):
        (top / name).parent.mkdir(exist_ok=True)
        (top / name).write_text(name[:4])
        os.utime(top / name, (1, 1))
    for path, mode in ((top, 0o2750), (top / "program", 0o4711)):
        os.chown(path, 999, 70000)
        path.chmod(mode)
    os.setxattr(top / "program", "security.capability", BIND_SERVICE)
    os.setxattr(top / "program", "user.note", b"kept")
    os.link(top / "program", top / "left" / "hard")
    os.mkfifo(top / "pipe")
    (top / "becomes a folder").symlink_to(outside)
    with (top / "sparse").open("wb") as file:
        file.seek(20_000_000)
        file.write(b"end")


def change(top: Path, outside: Path) -> None:
    """rsync by itself notices neither the first change nor the second."""
    for name in ("same size", "odd\nname"):
        (top / name).write_text("else")
        os.utime(top / name, (1, 1))
    for old, new in (("left", "away"), ("right", "left"), ("away", "right"), ("becomes a link", "away")):
        (top / old).rename(top / new)
    (top / "goes").unlink()
    (top / "becomes a link").symlink_to(outside)
    (top / "becomes a folder").unlink()
    (top / "becomes a folder").mkdir()
    (top / "becomes a folder" / "file").write_text("planted")


async def test_copy_is_exact_whatever_changes_between_its_passes(pair: Pair, tmp_path: Path) -> None:
    (tmp_path / "file").write_text("of the host")
    source, before = pair.folder("h1"), described(tmp_path)
    fill(source, tmp_path)
    await pair.copy(is_last=False)
    target = pair.folder("h2")
    unchanged = (target / "sparse").stat()
    change(source, tmp_path)
    await pair.copy(is_last=True)
    assert described(target) == described(source)
    assert described(tmp_path) == before
    assert (target / "sparse").stat().st_ino == unchanged.st_ino, "it was copied again"
    assert unchanged.st_blocks < 1000


async def test_volume_that_the_move_has_not_made_is_neither_overwritten_nor_discarded(pair: Pair) -> None:
    (precious := pair.folder("h2") / "precious").touch()
    with pytest.raises(EngineError, match="--overwrite"):
        await pair.target.copier().make_room(MOVE, [NAME], overwrites=False)
    await pair.target.copier().make_room(MOVE, [], overwrites=False)
    await pair.target.copier().discard(MOVE, [NAME])
    assert precious.exists()


async def test_container_of_an_interrupted_move_is_a_leftover_that_a_new_membership_removes(pair: Pair) -> None:
    url, volume = f"unix://{pair.lab.docker_socket('h1')}", pair.folder("h1")
    (volume / "row").write_text("kept")
    sent, has_begun = trio.open_memory_channel[bytes](100)
    job = CopyPass(MOVE, (NAME,), True, False)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(pair.source.copier().copy, job, trio.sleep_forever, sent.send)
        await has_begun.receive()
        remove_from_engine(find_in_engine(url), url)  # It blocks, so the copier cannot clean up itself.
        users = pair.lab.exec("h1", ["docker", "ps", "--all", "--quiet", "--filter", f"volume={NAME}"]).stdout
        nursery.cancel_scope.cancel()
    assert (users, (volume / "row").read_text()) == ("", "kept")
