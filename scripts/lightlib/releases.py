"""Earlier releases of this repository, from its own history, so that a cluster can have hosts that run one."""

import subprocess
import sys
from pathlib import Path

from scripts.buildlib.cores import RELEASES
from scripts.lightlib.cluster import ROOT

PREVIOUS = RELEASES[max(RELEASES)]
"""The commit of the latest release."""
SYSTEM_PYTHON = "/usr/bin/python3"
"""What scripts/install has given to the hosts of earlier releases."""


class NoHistoryError(Exception):
    """The history of this checkout does not hold the release."""


def unpack_commit(commit: str, source: Path) -> None:
    """Write the files of a commit into a new folder."""
    source.mkdir(parents=True)
    try:
        archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=False)
    except FileNotFoundError as error:
        raise NoHistoryError("git is not installed") from error
    if archive.returncode != 0:
        raise NoHistoryError(f"no commit {commit} here, as in a shallow clone: {archive.stderr.decode().strip()}")
    subprocess.run(["tar", "-x", "-C", str(source)], input=archive.stdout, check=True)


def build_wheel(commit: str, folder: Path) -> Path:
    """Build the wheel of a commit in a new folder, and return the file.  Works offline."""
    unpack_commit(commit, folder / "source")
    _pip("wheel", "--wheel-dir", folder, folder / "source")
    (wheel,) = folder.glob("*.whl")
    return wheel


def install_release(commit: str, folder: Path) -> Path:
    """Build the wheel of a commit and install it; return the folder to start nodes in.  Works offline."""
    _pip("install", "--target", folder / "installed", build_wheel(commit, folder))
    return folder / "installed"


def install_on_system_python(wheel: Path, folder: Path) -> Path:
    """Install a wheel and its libraries into a new virtual environment, `folder`/venv, and return that path."""
    venv = folder / "venv"
    subprocess.run([SYSTEM_PYTHON, "-m", "venv", venv], check=True)
    subprocess.run([venv / "bin/pip", "install", "--quiet", wheel], check=True)
    return venv


def _pip(*words: str | Path) -> None:
    options = ["--quiet", "--disable-pip-version-check", "--no-deps", "--no-build-isolation", "--no-index"]
    subprocess.run([sys.executable, "-m", "pip", *words, *options], check=True)
