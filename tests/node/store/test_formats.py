"""The files of every release open: fixtures/ has a sample of each format."""

import shutil
from pathlib import Path

import pytest

from node.store.identity import DataFolder
from node.store.log import LogStore
from node.store.records import FORMAT_VERSION
from tests.node.store.make_fixtures import COMMIT, FIXTURES, SAVED, SNAPSHOT
from tests.node.store.test_identity import identity


def copied(name: str, folder: Path) -> Path:
    """Copy a sample as a daemon finds it."""
    for end in ("", "-wal", "-mark"):
        source = FIXTURES / (name + end)
        if source.exists():
            shutil.copy(source, folder / ("state.db" + end))
    return folder / "state.db"


@pytest.mark.parametrize("name", ["state-2.db", "killed-2.db"])
def test_file_of_each_released_format_opens_with_all_that_is_in_it(name: str, tmp_path: Path) -> None:
    path = copied(name, tmp_path)
    store = LogStore(path, must_exist=True)
    assert store.load() == (SAVED, COMMIT)
    assert store.load_snapshot() == SNAPSHOT
    store.close()


def test_there_is_a_sample_of_every_format() -> None:
    for number in range(2, FORMAT_VERSION + 1):
        assert (FIXTURES / f"state-{number}.db").exists()
        assert (FIXTURES / f"killed-{number}.db-wal").exists()


@pytest.mark.parametrize("left", ["state.db.new", "state.db.next"])
def test_replacement_of_the_file_that_was_cut_off_is_dropped_or_finished(left: str, tmp_path: Path) -> None:
    path = copied("killed-2.db", tmp_path)
    shutil.copy(FIXTURES / "state-2.db", tmp_path / left)
    store = LogStore(path, must_exist=True)
    assert store.load() == (SAVED, COMMIT)
    store.close()
    assert not (tmp_path / left).exists()


def test_identity_of_each_released_format_opens(tmp_path: Path) -> None:
    shutil.copy(FIXTURES / "identity-1", tmp_path / "identity")
    assert DataFolder(tmp_path).load() == identity()
