"""Keeping a program alive, checking the kubelet, and removing: with real processes and mounts."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.capabilities.orchestrators.kubernetes import checks, programs
from node.capabilities.orchestrators.kubernetes.programs import HostProgram
from node.installation.unit import SYSTEMD
from scripts.demolib.cluster import eventually

pytestmark = pytest.mark.tier(2)


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """First on the PATH."""
    if SYSTEMD.exists():
        pytest.skip("it would make units on this machine")
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    yield tmp_path
    HostProgram("kept", tmp_path).stop()


def install(path: Path, code: str) -> None:
    path.write_text(f"#!{sys.executable} -Su\n{code}\n")
    path.chmod(0o755)


def kept(folder: Path, *inputs: bytes) -> int:
    """Keep it as a daemon that has just started."""
    program = HostProgram("kept", folder)
    program.keep((), inputs)
    return eventually(program.find, "it runs")


def test_a_program_is_started_again_only_when_its_files_change_or_it_has_died(folder: Path) -> None:
    install(folder / "kept", "import signal; signal.pause()")
    first = kept(folder, b"one")
    assert kept(folder, b"one") == first
    second = kept(folder, b"two")
    assert (second != first, programs.command_line_of(first)) == (True, [])
    programs.terminate_processes([second])
    assert kept(folder, b"two") != second


def test_a_failure_has_the_cause_without_the_time(folder: Path) -> None:
    install(folder / "kept", "print('E0102 03:04:05.6  77 run.go:72] cgroups are missing')")
    program = HostProgram("kept", folder)

    def is_told() -> bool:
        program.keep((), ())
        return "ended: cgroups are missing (see" in program.failure

    eventually(is_told, "it tells why")


def test_the_log_is_bounded(folder: Path) -> None:
    install(folder / "kept", "import signal; signal.pause()")
    (folder / "kept.log").write_bytes(bytes(2 * programs.MAX_LOG_BYTES))
    kept(folder)
    assert [path.stat().st_size for path in sorted(folder.glob("kept.log*"))] == [0, programs.MAX_LOG_BYTES]


@pytest.mark.parametrize(("minor", "fits"), [(30, False), (31, True), (34, True), (35, False)])
def test_a_kubelet_may_be_three_versions_behind_and_none_ahead(folder: Path, minor: int, fits: bool) -> None:
    install(folder / "kubelet", f"print('Kubernetes v1.{minor}.1')")
    found = checks.check_kubelet("1.34.3")
    assert (found.ok, "apt-get install kubelet" in found.try_) == (fits, not fits)


def test_an_overlay_in_the_service_network_is_named() -> None:
    failed = [each.detail for each in checks.check_kubernetes("1.34.3", "10.40.0.0/14") if not each.ok]
    assert "the overlay has 10.40.0.0/14" in failed


_MOUNTED = """
mkdir -p user/disk top 'pods/a b/volume'
mount --bind . . && mount --make-shared . && cd "$PWD"
mount --bind user 'pods/a b/volume'
mount -t tmpfs tmpfs user/disk
touch user/file user/disk/file pods/own
ln -s ../user pods/link
"$0" -c 'import sys, pathlib; from node.capabilities.orchestrators.kubernetes.removal import delete_trees as delete
delete([pathlib.Path("pods"), pathlib.Path("top")])'
find . -mindepth 1 | sort
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to mount")
def test_removal_reaches_neither_the_files_nor_the_mounts_of_a_volume(tmp_path: Path) -> None:
    words = ["unshare", "--mount", "sh", "-ec", _MOUNTED, sys.executable]
    left = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, check=True).stdout.split()
    assert left == ["./user", "./user/disk", "./user/disk/file", "./user/file"]
