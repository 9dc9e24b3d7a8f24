"""A volume with a project's files counts as written only if they differ from what was delivered."""

import io
import os
import shutil
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

import pytest
import trio

from node.engine import data_facts, dockerd
from node.engine.data_facts import MAX_ENTRIES, DataInspector
from node.engine.dockerd import DockerEngine
from node.engine.tree_sync import StagedTree, read_record, sync_tree
from node.model.file_trees import TreeEntry
from node.plan.host.missing_data import ExpectedData
from node.ports import DataFacts, EngineError
from tests.node.plan.host.test_missing_data import volume


def deliver(root: Path, code: bytes = b"code") -> None:
    shutil.rmtree(staging := root.with_name("staging"), ignore_errors=True)
    staging.mkdir()
    staged = StagedTree(staging, code.decode())
    staged.add(TreeEntry("src", "folder", 0o755, 0), io.BytesIO())
    staged.add(TreeEntry("src/app.py", "file", 0o644, len(code)), io.BytesIO(code))
    staged.add(TreeEntry("link", "link", 0o777, 3), io.BytesIO(b"src"))
    assert not sync_tree(root, staged)


@pytest.fixture
def root(tmp_path: Path) -> Path:
    (tmp_path / "data").mkdir()
    deliver(tmp_path / "data")
    return tmp_path / "data"


def is_written(root: Path, inspector: DataInspector | None = None) -> bool | None:
    found = (inspector or DataInspector(Path("/"))).inspect_folder(str(root), may_hold_project=True)
    assert found is not None
    assert (found.inode, found.has_files) == (root.stat().st_ino, True)
    return found.is_written


def write_cache(root: Path) -> None:
    (root / "src/__pycache__").mkdir()
    (root / "src/__pycache__/app.pyc").touch()


def edit_in_place(root: Path) -> None:
    """Keep the size and the modification time; the change time may need some tries to advance."""
    before = (file := root / "src/app.py").stat()
    file.write_bytes(b"edit")
    while file.stat().st_ctime_ns == before.st_ctime_ns or file.stat().st_mtime_ns != before.st_mtime_ns:
        os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (lambda root: deliver(root, b"next"), False),
        (lambda root: (root / "uploads").mkdir(), False),
        (lambda root: (root / "src/app.py").chmod(0o600), False),
        (write_cache, False),
        (edit_in_place, True),
        (lambda root: (root / "src/upload").touch(), True),
        (lambda root: (root / "src/app.py").unlink(), True),
    ],
)
def test_only_other_files_than_the_delivered_ones_are_written(
    root: Path, change: Callable[[Path], object], expected: bool
) -> None:
    inspector = DataInspector(Path("/"))
    assert is_written(root, inspector) is False
    change(root)
    assert is_written(root, inspector) is expected


def test_delivery_during_a_look_is_not_taken_for_a_write(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    records = [read_record(root)]
    deliver(root, b"longer code")
    monkeypatch.setattr(data_facts, "read_record", lambda root: records.pop() if records else read_record(root))
    assert [is_written(root), is_written(root)] == [None, False]


def test_search_through_empty_folders_is_bounded(tmp_path: Path) -> None:
    for number in range(MAX_ENTRIES + 1):
        (tmp_path / str(number)).mkdir()
    assert is_written(tmp_path)


@pytest.mark.tier(2)
async def test_hanging_disk_takes_one_thread_and_delays_no_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def inspect(self: DataInspector, client: object, name: str) -> DataFacts | None:
        if name == "/nfs":
            hanging.append(name)
            is_back.wait()
        return None

    is_back, hanging, engine = threading.Event(), list[str](), DockerEngine("c", resolv_dir=tmp_path / "resolv")
    engine._client = cast(Any, object())
    monkeypatch.setattr(DataInspector, "inspect", inspect)
    monkeypatch.setattr(dockerd, "INSPECT_TIMEOUT", 0.2)
    try:
        for _ in range(3):
            with pytest.raises(EngineError, match="/nfs does not answer"):
                await engine.inspect_data("/nfs")
        assert (await engine.inspect_data("/srv"), hanging) == (None, ["/nfs"])
    finally:
        is_back.set()
        await trio.lowlevel.checkpoint()


def test_rotated_file_is_not_missing(tmp_path: Path) -> None:
    (file := tmp_path / "app.log").touch()
    expected = ExpectedData(str(file), "", volume(str(file), content="data", inode=1))
    assert not expected.is_missing(DataInspector(Path("/")).inspect_folder(str(file)))


@pytest.mark.parametrize(
    ("change", "is_write"),
    [
        (lambda file: file.read_text(), False),
        (lambda file: file.chmod(0o600), False),
        (lambda file: file.write_text("other"), True),
        (lambda file: file.unlink(), True),
        (lambda file: file.with_name("new").mkdir(), True),
    ],
)
def test_write_since_a_time_is_told_from_a_look(
    tmp_path: Path, change: Callable[[Path], object], is_write: bool
) -> None:
    (file := tmp_path / "a/b").parent.mkdir()
    file.write_text("row")
    for each in (file, file.parent, tmp_path):
        os.utime(each, (1000, 1000))
    change(file)
    assert DataInspector(Path("/")).was_written(None, str(tmp_path), 2_000_000) == is_write
