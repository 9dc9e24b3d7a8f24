"""Earlier releases of this repository, from its own history, so that a cluster can have hosts that run one."""

import subprocess
import sys
from pathlib import Path

from scripts.lightlib.cluster import ROOT

PREVIOUS = "497f6cf37822cefdd6f2cfa44849217f2864443e"
"""The commit of the release that this one upgrades from: 0.4.0, of feature level 4."""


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


def install_release(commit: str, folder: Path) -> Path:
    """Build the wheel of a commit and install it; return the folder to start nodes in.  Works offline."""
    source, installed = folder / "source", folder / "installed"
    unpack_commit(commit, source)
    pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"]
    offline = ["--no-deps", "--no-build-isolation", "--no-index"]
    subprocess.run([*pip, "wheel", *offline, "--wheel-dir", str(folder), str(source)], check=True)
    (wheel,) = folder.glob("*.whl")
    subprocess.run([*pip, "install", *offline, "--target", str(installed), str(wheel)], check=True)
    return installed
