"""An archive becomes a release beside the others, whole or not at all."""

import os
from pathlib import Path

import pytest

from node.installation.archives import KEPT
from node.installation.layout import InstallDir, InstallError, find_install_dir, installed_by
from node.installation.releases import install_release
from tests.fakes.releases import fake_archive

pytestmark = pytest.mark.tier(2)

WORKS = fake_archive(files={"bin/python": b"#!/bin/sh\n"})


def test_archive_is_installed_once_and_kept(tmp_path: Path) -> None:
    place, archive = InstallDir(tmp_path / "corral"), tmp_path / "any name"
    archive.write_bytes(WORKS)
    release = install_release(place, archive)
    assert (place.releases(), place.current_release(), (release / KEPT).read_bytes()) == ([release], None, WORKS)
    assert (installed_by(release), installed_by(tmp_path), find_install_dir(tmp_path)) == ("installer", "other", None)
    place.make_current(release)
    assert (place.current_release(), find_install_dir(place.current)) == (release, place)
    (release / "untouched").touch()
    assert install_release(place, archive) == release
    assert (release / "untouched").exists()


@pytest.mark.parametrize(
    ("content", "why"),
    [
        (b"PK", "no archive of Corral"),
        (fake_archive(architecture="other"), "is for other"),
        (
            fake_archive(files={"bin/python": b"#!/bin/sh\necho no glibc; exit 1"}),
            "does not run on this host: no glibc",
        ),
        (fake_archive(files={"../../../outside": b""}), "is damaged"),
        (fake_archive(files={"noise": os.urandom(1 << 18)})[:-9999], "is damaged"),
        (fake_archive("9/../../x"), "no archive of Corral"),
    ],
    ids=["wheel", "architecture", "failing", "path", "truncated", "version"],
)
def test_archive_that_cannot_be_installed_leaves_nothing(tmp_path: Path, content: bytes, why: str) -> None:
    (archive := tmp_path / "archive").write_bytes(content)
    with pytest.raises(InstallError, match=why):
        install_release(InstallDir(tmp_path / "corral"), archive)
    assert {each.name for each in tmp_path.rglob("*")} <= {"archive", "corral", "releases"}


def test_full_disk_and_wrong_checksum_are_refused(tmp_path: Path) -> None:
    place, archive = InstallDir(tmp_path / "corral"), tmp_path / "archive"
    archive.write_bytes(WORKS)
    with pytest.raises(InstallError, match="MiB are free"):
        install_release(place, archive, room=1 << 60)
    (tmp_path / "archive.sha256").write_text("0" * 64)
    with pytest.raises(InstallError, match="does not match"):
        install_release(place, archive)
    assert not list(place.path.glob("releases/*"))
