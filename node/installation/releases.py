"""Installs an archive as a release: a folder of its own, next to those of other versions.

Used by the installer and by upgrades.  It never changes the `current` symlink or a complete release.
"""

import ctypes
import fcntl
import lzma
import os
import shutil
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from node.installation.archives import ARCHITECTURE, FOLDER, KEPT, read_manifest, verified_digest
from node.installation.layout import INSTALLED_BY, InstallDir, InstallError, installed_by

STEP_TIMEOUT = 600.0
"""Seconds for each program that is run."""
MIN_FREE_BYTES = 400 * 1024 * 1024
"""Bytes that must be free: a release takes some 200 MiB, and the daemon's log may be on the same disk."""


def install_release(install_dir: InstallDir, archive: Path, *, room: int = MIN_FREE_BYTES) -> Path:
    """Install an archive unless it is installed, and return the release's folder. Blocks for many seconds.

    `room` is the number of bytes that must be free. Raises InstallError, and then leaves no part of the release.
    """
    manifest = read_manifest(archive)
    if manifest.architecture != ARCHITECTURE:
        raise InstallError(f"{archive.name} is for {manifest.architecture}", f"the archive for {ARCHITECTURE}")
    try:
        release = install_dir.release(manifest.version, verified_digest(archive))
        with _locked(release.parent):
            if installed_by(release) == "installer":
                return release
            shutil.rmtree(release, ignore_errors=True)
            if (free := shutil.disk_usage(release.parent).free) < room:
                why = f"a release needs {room >> 20} MiB in {install_dir.path}, and {free >> 20} MiB are free"
                raise InstallError(why, "make room on that disk")
            try:
                _unpack(archive, release)
                _run(release, "compileall", "-q", release / "lib")
                _run(release, "node", "--version")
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


def _unpack(archive: Path, release: Path) -> None:
    def strip_folder(member: tarfile.TarInfo, path: str) -> tarfile.TarInfo | None:
        return tarfile.data_filter(member.replace(name=member.name.removeprefix(f"{FOLDER}/")), path)

    try:
        with lzma.open(archive) as file, tarfile.open(fileobj=file, mode="r|") as tar:
            tar.extractall(release, filter=strip_folder)
    except (lzma.LZMAError, EOFError, tarfile.TarError) as error:
        raise InstallError(f"{archive.name} is damaged: {error}", "copy or download it again") from None
    shutil.copyfile(archive, release / KEPT).chmod(0o644)
    for folder, _, _ in release.walk():
        folder.chmod(0o755)  # Whatever the umask is.


def _run(release: Path, module: str, *words: str | Path) -> None:
    """Run a module with the release's Python; InstallError with the last line of its output if it fails."""
    argv = [release / "bin" / "python", "-I", "-m", module, *words]
    try:
        subprocess.check_output(
            argv, stdin=subprocess.DEVNULL, stderr=subprocess.STDOUT, umask=0o022, timeout=STEP_TIMEOUT
        )
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        why = (error.output or b"").decode(errors="replace").strip().rpartition("\n")[2][:300] or error
        raise InstallError(f"this release does not run on this host: {why}", "another release") from None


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
