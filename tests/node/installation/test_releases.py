"""A wheel becomes a release beside the others, without a package index, whole or not at all."""

import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from node.config import VERSION
from node.installation.layout import InstallDir, find_install_dir, installed_by
from node.installation.releases import InstallError, install_release
from node.installation.wheels import make_wheel, pack_dependencies

pytestmark = pytest.mark.tier(2)


@pytest.fixture(autouse=True)
def no_index(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PIP_NO_INDEX", "1")


@pytest.mark.tier(4)
def test_wheel_is_installed_once_with_the_dependencies_that_run_here(tmp_path: Path) -> None:
    place, wheel = InstallDir(tmp_path / "corral"), tmp_path / "any name"
    wheel.write_bytes(make_wheel())
    release = install_release(place, wheel)
    assert (place.releases(), place.current_release()) == ([release], None)
    assert (installed_by(release), installed_by(tmp_path), find_install_dir(tmp_path)) == ("installer", "other", None)
    place.make_current(release)
    assert (place.current_release(), find_install_dir(place.current)) == (release, place)
    assert subprocess.check_output([place.program, "--version"], text=True) == f"Corral {VERSION}\n"
    subprocess.run([release / "bin" / "python", "-I", "-c", "import node.daemon, node.engine.dockerd"], check=True)
    unneeded = ("typing_extensions-",) if sys.version_info >= (3, 13) else ()  # Only the development tools need it.
    needed = {name: content for name, content in pack_dependencies() if not name.startswith(unneeded)}
    assert dict(pack_dependencies(release)) == needed, "it can hand them on"
    (release / "untouched").touch()
    assert install_release(place, wheel) == release
    assert (release / "untouched").exists()


@pytest.mark.tier(4)
def test_release_that_cannot_be_installed_leaves_nothing(tmp_path: Path) -> None:
    place, wheel = InstallDir(tmp_path / "corral"), tmp_path / "corral.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("corral-9.dist-info/METADATA", "Name: corral\nVersion: 9\nRequires-Dist: unheard-of\n")
        archive.writestr("corral-9.dist-info/WHEEL", "Wheel-Version: 1.0\n")
    with pytest.raises(InstallError, match="unheard-of"):
        install_release(place, wheel)
    with pytest.raises(InstallError, match="MiB are free"):
        install_release(place, wheel, room=1 << 60)
    assert not list(place.path.glob("releases/*"))


@pytest.mark.parametrize("name", ["other-1.dist-info/METADATA", "corral-1/../../x.dist-info/METADATA"])
def test_other_wheels_are_refused(tmp_path: Path, name: str) -> None:
    with zipfile.ZipFile(tmp_path / "other.whl", "w") as archive:
        archive.writestr(name, "")
    with pytest.raises(InstallError, match="no wheel of Corral"):
        install_release(InstallDir(tmp_path / "corral"), tmp_path / "other.whl")
