"""scripts/install in folders of the test's own; which commands a host gets."""

import os
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from node.config import VERSION
from node.installation import installer
from node.installation.installer import PACKAGES, link_commands
from node.installation.layout import InstallDir
from node.installation.wheels import NAME, make_wheel

pytestmark = pytest.mark.tier(2)

INSTALL = Path(__file__).parents[3] / "scripts" / "install"


def program(path: Path, text: str = "#!/bin/sh\necho v18") -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"{text}\n")
    path.chmod(0o755)
    return path


def faked_release(tmp_path: Path) -> InstallDir:
    place = InstallDir(tmp_path / "corral")
    for name in ("corral", "node"):
        program(place.release("1", "a") / "bin" / name, f"#!{sys.executable}\nfrom node.cli import main\nmain()")
    place.make_current(place.release("1", "a"))
    return place


def test_node_is_linked_only_while_no_other_program_has_that_name(tmp_path: Path) -> None:
    place, folder, usual = faked_release(tmp_path), tmp_path / "local", tmp_path / "usr"
    for _ in range(2):
        assert "the same program" in link_commands(place, folder, f"{folder}:{usual}")
        assert sorted(os.listdir(folder)) == ["corral", "node"]
    program(usual / "node")
    assert f"which here is {usual}/node" in link_commands(place, folder, f"{folder}:{usual}")
    assert os.listdir(folder) == ["corral"]
    program(folder / "node")
    link_commands(place, folder, "")
    assert "v18" in (folder / "node").read_text()


def test_link_yields_to_a_node_js_that_came_later(tmp_path: Path) -> None:
    place, folder, usual = faked_release(tmp_path), tmp_path / "local", tmp_path / "usr"
    link_commands(place, folder, "")

    def version(name: str) -> str:
        path = f"{folder}:{place.current}/bin:{usual}"
        return subprocess.check_output([name, "--version"], env={"PATH": path}, text=True).strip()

    assert version("node") == f"Corral {VERSION}"
    program(usual / "node")
    assert (version("node"), version("corral")) == ("v18", f"Corral {VERSION}")


def install(tmp_path: Path, *words: str, **more: str) -> subprocess.CompletedProcess[str]:
    """Run scripts/install as a release file, with no index, and with no need for apt-get."""
    for name in PACKAGES:
        program(tmp_path / "stubs" / name)
    program(tmp_path / "stubs" / "id", "#!/bin/sh\necho 0")
    variables = {"PATH": f"{tmp_path}/stubs:/usr/bin:/bin", "PIP_NO_INDEX": "1", "PIP_CONFIG_FILE": os.devnull}
    variables |= {"CORRAL_PLACE": str(tmp_path / "corral"), "CORRAL_BIN": str(tmp_path / "bin"), **more}
    (tmp_path / NAME).write_bytes(make_wheel())
    words = (str(shutil.copy(INSTALL, tmp_path)), *words)
    return subprocess.run(words, env=variables, cwd="/", capture_output=True, text=True, check=False, umask=0o077)


def test_folder_with_other_files_is_refused(tmp_path: Path) -> None:
    program(tmp_path / "corral" / "notes")
    done = install(tmp_path)
    assert (done.returncode, "has other files" in done.stderr) == (1, True), done.stderr
    assert os.listdir(tmp_path / "corral") == ["notes"]


def test_wheel_without_an_installer_is_refused(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "old.whl", "w") as wheel:
        wheel.writestr("node/__init__.py", "")
    done = install(tmp_path, str(tmp_path / "old.whl"))
    assert (done.returncode, "is no wheel of Corral 0.4 or later" in done.stderr) == (1, True), done.stderr


@pytest.mark.tier(4)
def test_install_goes_over_a_plain_environment_and_over_itself(tmp_path: Path) -> None:
    place, index = InstallDir(tmp_path / "corral"), tmp_path / "index"
    program(place.path / "bin" / "corral")
    (place.path / "pyvenv.cfg").touch()
    index.mkdir()
    (index / NAME).write_bytes(make_wheel())
    download = [sys.executable, "-m", "pip", "--python", "/usr/bin/python3", "download", "--quiet", NAME]
    subprocess.run(download, cwd=index, check=True)  # The installer takes the system's Python.
    done = install(tmp_path, PIP_FIND_LINKS=str(index))
    assert (done.returncode, "corral start --detach" in done.stdout) == (0, True), done.stderr
    assert all(each.stat().st_mode & 0o004 for each in (place.path / "releases").rglob("*")), "all users can run it"
    (first,) = place.releases()

    (tmp_path / "newer").write_bytes(make_wheel() + b"\0")
    done = install(tmp_path, str(tmp_path / "newer"))
    assert done.returncode == 0, done.stderr
    assert set(place.releases()) - {first} == {place.current_release()}
    unit = subprocess.check_output([tmp_path / "bin" / "corral", "install", "--print"], text=True)
    assert f"ExecStart={place.program} start\n" in unit
    assert f"ReadWritePaths=-/proc/sys/net -{place.path}\n" in unit, "upgrades write there, wherever it is"


def test_script_is_clean_for_shellcheck() -> None:
    if shutil.which("shellcheck") is None:
        pytest.skip("shellcheck is not installed")
    subprocess.run(["shellcheck", INSTALL], check=True)


def test_docker_is_installed_with_the_client_and_buildx_that_debian_13_has_apart(tmp_path, monkeypatch):
    for name in ("nft", "iptables", "restic", "rsync", "git"):
        program(tmp_path / name)
    program(tmp_path / "apt-get", f'#!/bin/sh\necho "$@" >>{tmp_path}/asked')
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(installer, "SYSTEM_PATH", str(tmp_path))
    installer._install_packages()
    assert (tmp_path / "asked").read_text().endswith("--yes docker.io ~n^docker-cli$!~v ~n^docker-buildx$!~v\n")
