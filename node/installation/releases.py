"""Installs a Corral wheel as a release: a virtual environment of its own, next to those of other versions.

Used by scripts/install, the join script and upgrades.  It never changes the `current` symlink or a complete release.  A
package index is contacted only if the local wheels do not suffice.
"""

import ctypes
import fcntl
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from node.installation.layout import INSTALLED_BY, InstallDir, installed_by
from node.installation.wheels import pack_dependencies

STEP_TIMEOUT = 1200.0
"""Seconds for each program that is run; pip on a slow host with a slow index takes minutes."""
MIN_FREE_BYTES = 300 * 1024 * 1024
"""Bytes that must be free: a release takes some 100 MiB, and the daemon's log may be on the same disk."""
_METADATA = re.compile(r"corral-([0-9][0-9A-Za-z.+]{0,63})\.dist-info/METADATA")


class InstallError(Exception):
    """A release could not be installed; `try_` says what to try."""

    def __init__(self, message: str, try_: str) -> None:
        super().__init__(message)
        self.try_ = try_


def wheel_version(wheel: Path) -> str:
    """Return the version of a wheel of Corral, whatever the file is called; InstallError for other files."""
    try_ = "a wheel from `scripts/build wheel`"
    try:
        with zipfile.ZipFile(wheel) as archive:
            found = [match[1] for name in archive.namelist() if (match := _METADATA.fullmatch(name))]
    except (OSError, zipfile.BadZipFile) as error:
        raise InstallError(f"{wheel.name} cannot be read as a wheel: {error}", try_) from None
    if len(found) != 1:
        raise InstallError(f"{wheel.name} is no wheel of Corral", try_)
    return found[0]


def install_release(
    install_dir: InstallDir, wheel: Path, dependencies: Path | None = None, *, room: int = MIN_FREE_BYTES
) -> Path:
    """Install a wheel unless it is installed, and return the release's folder. Blocks for up to minutes.

    Dependencies come from the wheels in the folder `dependencies` and from the current release. If there is no current
    release, the running virtual environment takes its place. `room` is the number of bytes that must be free. Raises
    InstallError, and then leaves no part of the release.
    """
    version = wheel_version(wheel)
    try:
        release = install_dir.release(version, hashlib.sha256(wheel.read_bytes()).hexdigest())
        with _locked(release.parent):
            if installed_by(release) == "installer":
                return release
            shutil.rmtree(release, ignore_errors=True)
            if (free := shutil.disk_usage(release.parent).free) < room:
                why = f"a release needs {room >> 20} MiB in {install_dir.path}, and {free >> 20} MiB are free"
                raise InstallError(why, "make room on that disk")
            try:
                # Not in /tmp, which may be small, or in memory.
                release.mkdir()
                with tempfile.TemporaryDirectory(dir=release) as work:
                    named = Path(shutil.copyfile(wheel, Path(work, f"corral-{version}-py3-none-any.whl")))
                    for name, content in pack_dependencies(install_dir.current_release()):
                        Path(work, name).write_bytes(content)
                    _create_venv(release, named, dependencies)
                _mark_complete(release)
            except BaseException:
                shutil.rmtree(release, ignore_errors=True)
                raise
    except OSError as error:
        why = f"nothing can be installed in {install_dir.path}: {error.strerror or error}"
        raise InstallError(why, f"see `df {install_dir.path}`, and run this as root") from None
    return release


@contextmanager
def _locked(releases: Path) -> Iterator[None]:
    """Create the releases folder and lock it against concurrent installations."""
    for each in (releases.parent, releases):
        if not each.exists():
            each.mkdir(parents=True, exist_ok=True)
            each.chmod(0o755)
    folder = os.open(releases, os.O_RDONLY)
    try:
        fcntl.flock(folder, fcntl.LOCK_EX)
        yield
    finally:
        os.close(folder)


def _create_venv(release: Path, wheel: Path, dependencies: Path | None) -> None:
    """Create the virtual environment and install the wheel.  The wheel's folder is searched for dependencies too."""
    release.chmod(0o755)
    python = release / "bin" / "python"
    if why := _run(wheel.parent, sys.executable, "-I", "-m", "venv", release):
        raise InstallError(f"no virtual environment could be made in {release}: {why}", "install python3-venv")
    pip = (python, "-I", "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-cache-dir", wheel)
    links = [f"--find-links={each}" for each in (wheel.parent, dependencies) if each is not None]
    if _run(wheel.parent, *pip, *links, "--no-index") and (why := _run(wheel.parent, *pip, *links)):
        try_ = 'let this host reach a package index, or see "Hosts without a package index" in docs/guides/upgrading.md'
        raise InstallError(f"pip could not install Corral with what it needs: {why}", try_)
    if why := _run(wheel.parent, python, "-I", "-m", "node", "--version"):
        raise InstallError(f"this release does not run on this host: {why}", "another release, or another Python")


def _run(work: Path, *words: str | Path) -> str:
    """Run a program, and return the last line of its output if it fails, or else nothing."""
    try:
        done = subprocess.run(
            words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            errors="replace", env={**os.environ, "TMPDIR": str(work)}, umask=0o022, timeout=STEP_TIMEOUT, check=False,
        )  # fmt: skip
    except subprocess.TimeoutExpired as error:
        last_line = (error.stdout or b"").decode(errors="replace").strip().rpartition("\n")[2][:300]
        return f"not done after {STEP_TIMEOUT:.0f} s: {last_line or 'it has printed nothing'}"
    if done.returncode == 0:
        return ""
    return done.stdout.strip().rpartition("\n")[2][:300] or f"exit code {done.returncode}"


def _mark_complete(release: Path) -> None:
    """Write the mark after all else is on the disk: a power loss must not leave a marked release with empty files."""
    mark = release / INSTALLED_BY
    with mark.open("w") as file:
        mark.chmod(0o644)
        if ctypes.CDLL(None, use_errno=True).syncfs(file.fileno()) != 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        file.write("installer\n")
        file.flush()
        os.fsync(file.fileno())
