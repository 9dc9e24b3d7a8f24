"""Memory in a file: it is there after its process was killed, and its lack stops nothing."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from node.store.lasting import open_persistent_buffer

WRITE_AND_DIE = """
import os, signal, sys
from pathlib import Path
from node.store.lasting import open_persistent_buffer
open_persistent_buffer(Path(sys.argv[1]), 8)[:] = b"the last"
os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.mark.tier(2)
def test_what_was_written_outlives_a_killed_process(tmp_path: Path) -> None:
    path = tmp_path / "memory"
    ended = subprocess.run([sys.executable, "-c", WRITE_AND_DIE, str(path)], check=False)
    assert ended.returncode == -signal.SIGKILL
    assert bytes(open_persistent_buffer(path, 8)) == b"the last"
    assert path.stat().st_mode & 0o777 == 0o600


def test_new_or_short_file_is_filled_up(tmp_path: Path) -> None:
    path = tmp_path / "memory"
    assert bytes(open_persistent_buffer(path, 4)) == bytes(4)
    path.write_bytes(b"ab")
    assert bytes(open_persistent_buffer(path, 4)) == b"ab\0\0"


def test_memory_that_ends_with_the_process_takes_the_place_of_a_file_that_cannot_be(tmp_path: Path) -> None:
    path = tmp_path / "memory"
    path.mkdir()
    memory = open_persistent_buffer(path, 4)
    memory[:] = b"abcd"
    assert bytes(memory) == b"abcd"
