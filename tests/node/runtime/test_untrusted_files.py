"""Of a file that a container controls only the head is read, and only if it is a regular one."""

import os
import re
from pathlib import Path

import pytest

from node.runtime.untrusted_files import HEAD_BYTES, read_head
from tests.test_imports import sources

OWN_FILES = {
    "build_cache.py": 1,
    "anonymous_volumes.py": 2,
    "own_containers.py": 1,
    "pulled.py": 1,
    "restarts.py": 2,
    "rsync.py": 1,
    "secret_folder.py": 3,
    "project_mounts.py": 7,
    "tree_sync.py": 4,
    "build_context.py": 3,
    "buildkit.py": 2,
    "data_folders.py": 1,
    "image_backups.py": 6,
    "image_identity.py": 2,
    "image_layers.py": 1,
    "memory_images.py": 2,
    "stored_layers.py": 3,
}
"""How often modules of the engine read files that no container can write: their own notes and pipes, /proc, the
build context of the user who runs the command, tar archives in memory or from Docker, Docker's records of
images, and staged project files."""


def test_huge_file_of_any_bytes_gives_its_head(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"a\xff")
    os.truncate(tmp_path / "file", 600 << 20)
    assert read_head(tmp_path, "file") == "a\ufffd".ljust(HEAD_BYTES, "\0")


@pytest.mark.parametrize("path", ["fifo", "link", "linked/secret", "host", "missing"])
def test_what_is_no_regular_file_or_behind_a_link_is_refused(tmp_path: Path, path: str) -> None:
    (tmp_path / "host").mkdir()
    (tmp_path / "host/secret").write_text("secret")
    (tmp_path / "link").symlink_to(tmp_path / "host/secret")
    (tmp_path / "linked").symlink_to(tmp_path / "host")
    os.mkfifo(tmp_path / "fifo")
    with pytest.raises(OSError, match=r"Not a|No such"):
        read_head(tmp_path, path)


def test_device_is_refused() -> None:
    with pytest.raises(OSError, match="Not a regular file"):
        read_head(Path("/dev"), "zero")


def test_engine_reads_whole_files_only_if_they_are_its_own() -> None:
    """A descriptor that is opened with O_PATH and O_NOFOLLOW cannot be read, never blocks, and follows no last link."""
    reads = {
        path.name: re.findall(r"\.read_text\(|\.read_bytes\(|\bopen\((?!.*O_PATH \| os\.O_NOFOLLOW)", path.read_text())
        for path in sources("node/engine")
    }
    assert {name: len(found) for name, found in reads.items() if found} == OWN_FILES
