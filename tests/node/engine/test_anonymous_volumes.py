"""When an anonymous volume holds data."""

import hashlib
from collections.abc import Callable
from pathlib import Path

import pytest

from node.engine.anonymous_volumes import MAX_ENTRIES, MAX_IMAGE_ENTRIES, AnonymousMount, VolumeContents


@pytest.mark.parametrize(
    ("change", "has_data"),
    [
        (lambda folder: None, False),
        (lambda folder: (folder / "temp" / "more").mkdir(parents=True), False),
        (lambda folder: (folder / "row").touch(), True),
        (lambda folder: (folder / "link").symlink_to("/"), True),
        (lambda folder: (folder / "of-image").write_text("changed"), True),
        (lambda folder: folder.rename(folder.with_name("out of sight")), True),
    ],
)
@pytest.mark.parametrize("is_filled", [False, True])
def test_volume_holds_data_unless_it_is_known_to_have_only_the_files_of_its_image(
    tmp_path: Path, change: Callable[[Path], object], has_data: bool, is_filled: bool
) -> None:
    folder = tmp_path / "volume"
    folder.mkdir()
    if is_filled:
        (folder / "of-image").write_text("a")
    mount = AnonymousMount("a" * 64, "/data", str(folder))
    VolumeContents(tmp_path / "notes").note_new(mount)
    change(folder)
    assert VolumeContents(tmp_path / "notes").has_data(mount) == has_data


def test_volume_of_a_plugin_and_files_of_unknown_origin_are_data(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    for folder in (None, str(tmp_path)):
        assert VolumeContents(tmp_path / "notes").has_data(AnonymousMount("a" * 64, "/data", folder))


def filled(tmp_path: Path, files: int) -> tuple[VolumeContents, AnonymousMount, Path]:
    """Return a new volume into which its image has put so many files."""
    folder, contents = tmp_path / "volume", VolumeContents(tmp_path / "notes")
    folder.mkdir()
    for number in range(files):
        (folder / str(number)).touch()
    contents.note_new(mount := AnonymousMount("a" * 64, "/data", str(folder)))
    return contents, mount, folder


@pytest.mark.parametrize("position", [0, -1])
@pytest.mark.parametrize("change", [Path.unlink, lambda path: path.write_text("row")])
def test_many_files_of_an_image_are_no_data_until_one_changes(
    tmp_path: Path, position: int, change: Callable[[Path], object]
) -> None:
    contents, mount, folder = filled(tmp_path, 1100)
    assert not contents.has_data(mount)
    assert contents.large == {mount.name}
    change(list(folder.iterdir())[position])
    assert contents.has_data(mount)
    assert contents.has_data(mount), "also after the digest is deleted"


@pytest.mark.parametrize(
    ("files", "limit"), [(0, MAX_ENTRIES), pytest.param(1, MAX_IMAGE_ENTRIES, marks=pytest.mark.tier(4))]
)
def test_volume_with_too_many_entries_to_scan_holds_data(tmp_path: Path, files: int, limit: int) -> None:
    contents, mount, folder = filled(tmp_path, files)
    for number in range(limit + 1):
        (folder / f"empty-{number % 100}" / str(number)).mkdir(parents=True)
    assert contents.has_data(mount)


def test_digest_that_release_0_4_has_recorded_still_matches(tmp_path: Path) -> None:
    contents, mount, folder = filled(tmp_path, 1000)
    files = sorted((str(each), 0, each.stat().st_ctime_ns) for each in folder.iterdir())
    (tmp_path / "notes" / f"{mount.name}.files").write_text(hashlib.sha256(ascii(files).encode()).hexdigest())
    assert not contents.has_data(mount)
