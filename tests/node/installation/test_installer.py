"""scripts/install in folders of the test's own; which commands a host gets."""

import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from node.config import VERSION
from node.installation import installer
from node.installation.archives import NAME
from node.installation.bootstrap import SHELL_FUNCTIONS
from node.installation.installer import PACKAGES, link_commands
from node.installation.layout import InstallDir
from tests.fakes.releases import fake_archive, write_archive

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
    """Run scripts/install as a release file, with no need for apt-get."""
    for name in PACKAGES:
        program(tmp_path / "stubs" / name)
    program(tmp_path / "stubs" / "id", "#!/bin/sh\necho 0")
    variables = {"PATH": f"{tmp_path}/stubs:/usr/bin:/bin"}
    variables |= {"CORRAL_PLACE": str(tmp_path / "corral"), "CORRAL_BIN": str(tmp_path / "bin"), **more}
    words = (str(shutil.copy(INSTALL, tmp_path)), *words)
    return subprocess.run(words, env=variables, cwd="/", capture_output=True, text=True, check=False, umask=0o077)


def offer(tmp_path: Path, python: str) -> None:
    """Put an archive beside the script, with its checksum; `python` is the shell code of its interpreter."""
    (tmp_path / NAME).write_bytes(content := fake_archive(files={"bin/python": f"#!/bin/sh\n{python}".encode()}))
    (tmp_path / f"{NAME}.sha256").write_text(f"{hashlib.sha256(content).hexdigest()}  {NAME}\n")


def test_folder_with_other_files_is_refused(tmp_path: Path) -> None:
    offer(tmp_path, f'exec {sys.executable} "$@"')
    program(tmp_path / "corral" / "notes")
    done = install(tmp_path)
    assert (done.returncode, "has other files" in done.stderr) == (1, True), done.stderr
    assert os.listdir(tmp_path / "corral") == ["notes"]


def test_nothing_runs_without_a_matching_checksum(tmp_path: Path) -> None:
    assert "there is no archive" in install(tmp_path).stderr
    offer(tmp_path, f"touch {tmp_path}/ran")
    (tmp_path / f"{NAME}.sha256").write_text("0" * 64)
    assert "does not match its checksum" in install(tmp_path).stderr
    (tmp_path / f"{NAME}.sha256").unlink()
    assert "there is no checksum file" in install(tmp_path).stderr
    assert not (tmp_path / "ran").exists()


def test_archive_whose_python_does_not_run_here_leaves_nothing(tmp_path: Path) -> None:
    offer(tmp_path, "exit 126")
    done = install(tmp_path)
    assert (done.returncode, "the archive for its architecture" in done.stderr) == (1, True), done.stderr
    assert not [*tmp_path.glob("corral.*"), *tmp_path.glob("corral")]


def test_script_installs_as_the_join_script_does() -> None:
    assert SHELL_FUNCTIONS in INSTALL.read_text()


@pytest.mark.tier(4)
def test_install_goes_over_a_plain_environment_and_over_itself(tmp_path: Path) -> None:
    place = InstallDir(tmp_path / "corral")
    program(place.path / "bin" / "corral")
    (place.path / "pyvenv.cfg").touch()
    for name in ("python3", "pip"):
        program(tmp_path / "stubs" / name, "#!/bin/sh\nexit 1")
    write_archive(tmp_path, VERSION)
    done = install(tmp_path)
    assert (done.returncode, "corral start --detach" in done.stdout) == (0, True), done.stderr
    assert all(each.stat().st_mode & 0o004 for each in (place.path / "releases").rglob("*")), "all users can run it"
    (first,) = place.releases()

    done = install(tmp_path, str(write_archive(tmp_path, "9.0")))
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
