"""A project's folder is packed, and merged into a volume that containers write to."""

import hashlib
import io
import itertools
import os
import shutil
import sqlite3
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from node.cli.compose.packing import list_entries, read_content
from node.engine.project_mounts import describe_delivery
from node.engine.tree_sync import StagedTree, read_record, sync_tree
from node.model import SecretMount
from node.model.file_trees import MAGIC, MAX_HEADER_BYTES, RECORD_NAME

Files = dict[str, str]


@pytest.fixture
def volume(tmp_path: Path) -> Path:
    return Path(tempfile.mkdtemp(dir=tmp_path))


def put(root: Path, files: Files) -> Path:
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(content)
    return root


def stage(volume: Path, files: Files | Path, secret: str = "") -> StagedTree:
    """Stage a version in which git tracks all files but those in `up` and `data`."""
    project = files if isinstance(files, Path) else put(Path(tempfile.mkdtemp(dir=volume.parent)), files)
    staged = StagedTree(Path(tempfile.mkdtemp(dir=volume.parent)), repr(files), secret)
    entries = [
        replace(each, is_tracked=each.kind != "folder" and not each.path.startswith(("up/", "data/")))
        for each in list_entries(project, {})
    ]
    staged.unpack(io.BytesIO(b"".join(read_content(project, entries))))
    return staged


def deploy(volume: Path, files: Files | Path, secret: str = "") -> str:
    return sync_tree(volume, stage(volume, files, secret))


def files_of(root: Path) -> Files:
    found = (each for each in root.rglob("*") if each.is_file() and each.name != RECORD_NAME)
    return {str(each.relative_to(root)): each.read_text() for each in found}


def test_entries_keep_their_kind_and_history_stays_behind(volume: Path, tmp_path: Path) -> None:
    project = put(tmp_path / "a", {"run": "1", "empty": "", "key": "1", "folder/.gitkeep": "", ".git/config": "1"})
    for name, mode in (("run", 0o4775), ("key", 0o600), ("empty", 0o640), ("folder", 0o777)):
        (project / name).chmod(mode)
    (project / "link").symlink_to("/etc/passwd")
    os.mkfifo(project / "pipe")
    deploy(volume, project)
    modes = {each.name: each.lstat().st_mode for each in volume.rglob("*") if each.name != RECORD_NAME}
    assert modes == {"run": 0o100755, "empty": 0o100644, "key": 0o100600, "folder": 0o40777, "link": 0o120777}


def test_changes_and_their_rollback_leave_written_files_alone(volume: Path) -> None:
    first = {"a": "1", "gone/b": "1", "kind": "1", "own": "1"}
    second = {"a": "2", "new": "2", "kind/c": "2", "own": "1"}
    deploy(volume, {"a": "0"})
    deploy(volume, first)
    put(volume, written := {"own": "written", "gone/data": "written"})
    for version in (second, first):
        assert (deploy(volume, version), files_of(volume)) == ("", version | written)


@pytest.mark.parametrize(
    ("first", "second", "conflict"),
    [
        ({"a": "1", "db": "1"}, {"a": "2", "db": "2"}, "db"),
        ({"a": "1", "db": "1"}, {"a": "2"}, "db"),
        ({"a": "1"}, {"a": "2", "db": "2"}, "db"),
        ({"data/1": "1"}, {"data/2": "1"}, "db"),
        ({}, {"stale": "1"}, "db"),
        ({"a": "1"}, {}, ""),
    ],
)
def test_nothing_is_mixed_into_data(volume: Path, first: Files, second: Files, conflict: str) -> None:
    deploy(volume, first)
    put(volume, {"db": "x"})
    assert (deploy(volume, second), files_of(volume)) == (conflict, first | {"db": "x"})


@pytest.mark.parametrize("written", [{}, {"up/new": "x"}])
def test_other_checkout_deletes_only_what_git_has_tracked(volume: Path, written: Files) -> None:
    deploy(volume, {"a": "1", "old": "1", "up/2019/photo": "1"})
    put(volume, written)
    assert (deploy(volume, {"a": "2"}), files_of(volume)) == ("", {"a": "2", "up/2019/photo": "1"} | written)
    changed = {"a": "2", "up/2019/photo": "2"}
    assert (deploy(volume, changed), files_of(volume)) == ("", changed | written)


@pytest.mark.parametrize(("secret", "left"), [("r1", {}), ("r3", {"up/new": "1"})])
def test_only_a_rollback_takes_back_untracked_files(volume: Path, secret: str, left: Files) -> None:
    deploy(volume, {"a": "1", "up/old": "1"}, "r0")
    deploy(volume, {"a": "1"}, "r1")
    deploy(volume, {"a": "1", "up/old": "1", "up/new": "1"}, "r2")
    assert (deploy(volume, {"a": "1"}, secret), files_of(volume)) == ("", {"a": "1", "up/old": "1"} | left)


def test_volume_of_release_0_5_keeps_its_files_and_learns_which_are_tracked(volume: Path, tmp_path: Path) -> None:
    archive = MAGIC + b'["a","file",420,1]\n1["b","file",420,1]\n1'
    project = put(tmp_path / "project", {"a": "1", "b": "1"})
    assert b"".join(read_content(project, list_entries(project, {}))) == archive
    files = dict.fromkeys("ab", (hashlib.sha256(b"1").hexdigest(), 0o644, 1))
    record = {"version": "old", "files": files, "pending": {}, "initial": ["a", "b"]}
    (put(volume, {"a": "1", "b": "1"}) / RECORD_NAME).write_bytes(msgspec.msgpack.encode(record))
    assert (deploy(volume, {"a": "1"}), files_of(volume)) == ("", {"a": "1", "b": "1"})
    assert (deploy(volume, {"c": "1"}), files_of(volume)) == ("", {"b": "1", "c": "1"})


@pytest.mark.parametrize("first", ["1", "#!/bin/sh"])
def test_file_is_not_rewritten_under_a_reader(volume: Path, first: str) -> None:
    deploy(volume, {"a": first})
    with (volume / "a").open():
        assert sync_tree(volume, stage(volume, {"a": "2"}), in_place=True) == "a"
    assert files_of(volume) == {"a": first}
    assert (sync_tree(volume, stage(volume, {"a": "2"}), in_place=True), files_of(volume)) == ("", {"a": "2"})


@pytest.mark.parametrize(
    ("in_place", "mode", "conflict", "content"), [(False, "a", "a", "1"), (True, "a", "a", "1"), (False, "r", "", "2")]
)
def test_open_file_is_a_conflict_only_if_it_can_be_written(
    volume: Path, in_place: bool, mode: str, conflict: str, content: str
) -> None:
    deploy(volume, {"0": "1", "a": "1"})
    with (volume / "a").open(mode):
        assert sync_tree(volume, stage(volume, {"0": "2", "a": "2"}), in_place=in_place) == conflict
    assert files_of(volume) == {"0": content, "a": content}


def append(path: Path) -> None:
    with open(os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NONBLOCK), "w") as file:
        file.write("x")


def rename_over(path: Path) -> None:
    (put(path.parent, {"new": "x"}) / "new").replace(path)


def sync_beside(write: Callable[[Path], None], moment: int, volume: Path, files: Files, in_place: bool) -> bool | None:
    """Write `a` before the merge's system call number `moment`. Return whether that worked; None after the last."""
    staged, calls, has_written = stage(volume, files), itertools.count(), None

    def before_call(frame: object, event: str, function: object) -> None:
        nonlocal has_written
        if event == "c_call" and function.__module__ in ("posix", "fcntl") and next(calls) == moment:
            has_written = False
            with suppress(BlockingIOError):
                write(volume / "a")
                has_written = True

    sys.setprofile(before_call)
    try:
        sync_tree(volume, staged, in_place=in_place)
    finally:
        sys.setprofile(None)
    return has_written


@pytest.fixture
def in_memory() -> Iterator[str]:
    """A folder for hundreds of merges, each of which flushes its whole file system."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        yield folder


@pytest.mark.tier(4)
@pytest.mark.parametrize(
    ("write", "first", "second", "in_place"),
    [
        (append, {"a": "1"}, {"a": "2"}, True),
        (append, {"a": "1"}, {"a": "2"}, False),
        (append, {"a": "1"}, {}, False),
        (append, {}, {"a": "2"}, False),
        (rename_over, {"a": "1"}, {"a": "2"}, False),
        (rename_over, {"a": "1"}, {}, False),
    ],
)
def test_write_at_any_moment_of_a_merge_outlasts_it_and_its_rollback(
    in_memory: str, write: Callable[[Path], None], first: Files, second: Files, in_place: bool
) -> None:
    for moment in itertools.count():
        deploy(volume := Path(tempfile.mkdtemp(dir=in_memory)), first | {"b": "1"})
        if (has_written := sync_beside(write, moment, volume, second | {"b": "1"}, in_place)) is None:
            break
        sync_tree(volume, stage(volume, first | {"b": "1"}), in_place=in_place)
        assert files_of(volume).get("a", "").endswith("x") == has_written, moment
        assert files_of(volume).keys() <= {"a", "b"}
    assert moment > 20


def test_conflict_ends_when_the_file_is_made_equal(volume: Path) -> None:
    deploy(volume, {"a": "1", "b": "1"})
    put(volume, {"a": "2"})
    assert (deploy(volume, {"a": "2", "b": "2"}), files_of(volume)) == ("", {"a": "2", "b": "2"})


@pytest.mark.parametrize("following", [{"a": "1", "b": "1"}, {"a": "2"}, {}])
def test_interrupted_update_is_finished_or_undone(volume: Path, following: Files) -> None:
    staged = stage(volume, {"a": "1", "b": "1"})
    staged.place_of("b").unlink()
    with pytest.raises(FileNotFoundError):
        sync_tree(volume, staged)
    assert (read_record(volume).version, files_of(volume)) == ("", {"a": "1"})
    assert (deploy(volume, following), files_of(volume)) == ("", following)
    assert (volume / RECORD_NAME).exists() == bool(following)


@pytest.mark.parametrize(("name", "target"), [("a", ""), ("a/b", "b"), (RECORD_NAME, "b")])
def test_link_of_a_container_is_not_followed(volume: Path, tmp_path: Path, name: str, target: str) -> None:
    host = put(tmp_path / "host", {"b": "1"})
    deploy(volume, {"a/b": "1"})
    (volume / name).rename(tmp_path / "away")
    (volume / name).symlink_to(host / target)
    assert deploy(volume, {"a/b": "2", "a/c": "2"})
    assert files_of(host) == {"b": "1"}


@pytest.mark.parametrize("sizes", [[1 << 60], [1 << 60, -1 << 60]])
def test_forged_record_cannot_have_a_huge_sparse_file_hashed(volume: Path, sizes: list[int]) -> None:
    (volume / RECORD_NAME).write_bytes(msgspec.msgpack.encode({"pending": {"a": [["", 0, each] for each in sizes]}}))
    assert not read_record(volume).pending


def test_forged_record_deletes_nothing_outside(volume: Path, tmp_path: Path) -> None:
    put(tmp_path, {"host": "1"})
    (volume / RECORD_NAME).write_bytes(msgspec.msgpack.encode({"pending": {"../host": [["any", 0, 0]]}}))
    deploy(volume, {"a": "1"})
    assert (tmp_path / "host").exists()


@pytest.mark.parametrize(
    "entries",
    [
        b'["..","folder",0]\n',
        b'["/a","file",0]\n',
        b'["a","link",0,1]\n/["a/b","file",0]\n',
        b'["a","link",0,1]\n/["a","file",0]\n',
        b'["a","file",2541]\n',
        pytest.param(b'["a","file",0]' + b" " * MAX_HEADER_BYTES, id="long"),
        pytest.param(b"".join(b'["a%s","folder",0]\n' % (b"/a" * depth) for depth in range(65)), id="deep"),
    ],
)
def test_archive_that_is_no_plain_tree_is_refused(volume: Path, entries: bytes) -> None:
    with pytest.raises(ValueError, match=r"Expected|misplaced"):
        StagedTree(volume, "").unpack(io.BytesIO(MAGIC + entries))


@pytest.mark.parametrize(("runs_here", "runs_there"), [(True, False), (False, True)])
def test_database_is_not_mixed_with_the_log_of_another(
    volume: Path, tmp_path: Path, runs_here: bool, runs_there: bool
) -> None:
    (first := tmp_path / "first").mkdir()
    with closing(sqlite3.connect(first / "app.db")) as empty:
        empty.executescript("PRAGMA journal_mode=WAL; CREATE TABLE rows (origin)")
    deploy(volume, first)
    laptop = shutil.copytree(first, tmp_path / "laptop")
    with closing(sqlite3.connect(laptop / "app.db")) as here, closing(sqlite3.connect(volume / "app.db")) as there:
        for database, origin, runs in ((here, "laptop", runs_here), (there, "production", runs_there)):
            database.executescript(f"INSERT INTO rows VALUES ('{origin}')")
            if not runs:
                database.close()
        killed = shutil.copytree(volume, tmp_path / "killed")
        assert deploy(killed, laptop).startswith("app.db")
    with closing(sqlite3.connect(killed / "app.db")) as database:
        assert database.execute("SELECT * FROM rows").fetchall() == [("production",)]


def test_code_follows_the_project_beside_a_database_and_caches(volume: Path) -> None:
    deploy(volume, {"app.py": "1", "old.py": "1"})
    put(volume, {"__pycache__/old.pyc": "\0"})
    assert not deploy(volume, {"app.py": "2"})
    put(volume, {"app.db": "\0"})
    assert not deploy(volume, {"app.py": "3", "static/logo.png": "\0"})


@pytest.mark.parametrize("nothing", [b"", MAGIC])
def test_files_that_outlast_their_folder_in_the_project_are_reported(
    volume: Path, tmp_path: Path, nothing: bytes
) -> None:
    (secret := tmp_path / "secret").write_bytes(nothing)
    mount = SecretMount("a", "/a", kind="project-folder")
    assert describe_delivery(mount, secret, volume, "") == {}
    deploy(volume, {"bad.conf": "typo"})
    assert describe_delivery(mount, secret, volume, "").keys() == {"kept"}
