"""When an anonymous volume holds data."""

from collections.abc import Callable
from pathlib import Path

import pytest

from node.engine.anonymous_volumes import MAX_ENTRIES, AnonymousMount, VolumeContents


@pytest.mark.parametrize(
    ("change", "has_data"),
    [
        (lambda folder: None, False),
        (lambda folder: (folder / "temp" / "more").mkdir(parents=True), False),
        (lambda folder: (folder / "row").touch(), True),
        (lambda folder: (folder / "link").symlink_to("/"), True),
        (lambda folder: (folder / "of-image").write_text("changed"), True),
        (lambda folder: [(folder / str(number)).mkdir() for number in range(MAX_ENTRIES + 1)], True),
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
