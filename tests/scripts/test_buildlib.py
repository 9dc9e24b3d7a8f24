"""The release archive and the bridge from 0.5.0, as `scripts/build` makes them."""

import os
import subprocess
from pathlib import Path

import pytest

from node.config import FEATURE_LEVEL, VERSION
from node.installation.archives import ARCHITECTURE, KEPT, ArchiveManifest, read_manifest, verified_digest
from node.installation.layout import InstallDir
from scripts.buildlib import bridging
from scripts.lightlib.cluster import ROOT
from scripts.lightlib.releases import SYSTEM_PYTHON, unpack_commit
from tests.fakes.releases import fake_archive
from tests.live.packages import build

pytestmark = pytest.mark.tier(4)

LAST_WITH_WHEELS = "ff5ecf06"
INSTALL = """
import pathlib, sys
from node.installation.releases import InstallDir, install_release
install_release(InstallDir(pathlib.Path(sys.argv[1])), pathlib.Path(sys.argv[2]))
"""


@pytest.fixture(scope="module")
def archive(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build("archive", tmp_path_factory.mktemp("archive"))


def test_archive_is_complete_and_reproducible_and_describes_itself(archive: Path, tmp_path: Path) -> None:
    assert read_manifest(archive) == ArchiveManifest(VERSION, FEATURE_LEVEL, ARCHITECTURE)
    subprocess.run(["sha256sum", "--check", f"{archive}.sha256"], cwd=archive.parent, check=True)
    names = subprocess.check_output(["tar", "-tJf", archive], text=True)
    assert ("node/web/dist/index.html" in names, "node/migrations/released/5.zip" in names) == (True, True)
    assert verified_digest(build("archive", tmp_path)) == verified_digest(archive)


def test_archive_trusts_the_hosts_authorities_and_knows_nothing_of_the_build(archive: Path, tmp_path: Path) -> None:
    subprocess.run(["tar", "-xJf", archive, "-C", tmp_path], check=True)
    assert subprocess.run(["grep", "-rlF", f"{ROOT}/.tools", tmp_path], check=False).returncode == 1
    ask = "import site, ssl, node.daemon; print(ssl.get_default_verify_paths().capath, site.ENABLE_USER_SITE)"
    said = subprocess.check_output([tmp_path / "corral/bin/python", "-Pc", ask], env={}, text=True)
    assert said == "/etc/ssl/certs False\n"


def install_as_before(bridge: Path, tmp_path: Path) -> subprocess.CompletedProcess[str]:
    """Let the code of 0.5.0 install a bridge, on the system's Python and without a package index."""
    unpack_commit(LAST_WITH_WHEELS, tmp_path / "source")
    argv = [SYSTEM_PYTHON, "-c", INSTALL, tmp_path / "corral", bridge]
    variables = {"PIP_NO_INDEX": "1", "PIP_CONFIG_FILE": os.devnull}
    return subprocess.run(argv, cwd=tmp_path / "source", env=variables, capture_output=True, text=True, check=False)


def test_bridge_becomes_the_release_under_its_own_digest(archive: Path, tmp_path: Path) -> None:
    bridge, place = build("bridge", tmp_path, "--archive", archive), InstallDir(tmp_path / "corral")
    done = install_as_before(bridge, tmp_path)
    assert done.returncode == 0, done.stderr
    (release,) = place.releases()
    assert release == place.release(VERSION, verified_digest(bridge))
    assert sorted(each.name for each in release.iterdir() if each.is_dir()) == ["bin", "lib"]
    assert sorted(os.listdir(release / "bin")) == ["corral", "node", "python"]
    assert (release / KEPT).read_bytes() == archive.read_bytes(), "it serves joins as all other hosts do"
    unit = subprocess.check_output([release / "bin/corral", "install", "--print"], text=True)
    assert f"ExecStart={place.program} start" in unit


def test_bridge_for_another_architecture_says_so(tmp_path: Path) -> None:
    (other := tmp_path / "other").write_bytes(fake_archive(architecture="riscv64"))
    assert "the bridge is for riscv64" in install_as_before(bridging.write_bridge(other, tmp_path), tmp_path).stderr
    assert not list(tmp_path.glob("corral/releases/*"))


def test_bridge_that_is_too_large_is_not_built(tmp_path: Path) -> None:
    (large := tmp_path / "large").write_bytes(fake_archive() + bytes(bridging.MAX_BYTES))
    with pytest.raises(SystemExit, match="prune more"):
        bridging.write_bridge(large, tmp_path)
    assert os.listdir(tmp_path) == ["large"]
