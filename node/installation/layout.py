"""Where Corral is on a host, and what has put it there.

    /opt/corral/releases/VERSION-DIGEST12/    an unpacked archive for each release
    /opt/corral/current                       a link to one of them; the commands and the unit lead through it

The place is found from the running release, so it can be any folder.
"""

import os
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

InstallMethod = Literal["installer", "deb", "image", "other"]
"""How a release was installed; "other" means pipx, a checkout, or by hand."""

DEFAULT_INSTALL_DIR = Path("/opt/corral")
BIN = Path("/usr/local/bin")
"""The folder on the PATH that holds the links to Corral's commands."""
INSTALLED_BY = "installed-by"
"""Name of the file with a release's InstallMethod.  It is written last, and marks a release as complete."""
_METHODS: tuple[InstallMethod, ...] = ("installer", "deb", "image")


class InstallError(Exception):
    """A release could not be installed; `try_` says what to try."""

    def __init__(self, message: str, try_: str) -> None:
        super().__init__(message)
        self.try_ = try_


def running_release() -> Path:
    """Return the folder of this process's Python, with symlinks resolved."""
    return Path(sys.prefix).resolve()


def installed_by(release: Path | None = None) -> InstallMethod:
    """Return how a release was installed; by default that of this process."""
    try:
        word = ((release or running_release()) / INSTALLED_BY).read_text(errors="replace").strip()
    except OSError:
        return "other"
    return next((method for method in _METHODS if method == word), "other")


@dataclass(frozen=True, slots=True)
class InstallDir:
    """A folder with releases, of which one is current."""

    path: Path = DEFAULT_INSTALL_DIR

    @property
    def current(self) -> Path:
        """The symlink to the active release."""
        return self.path / "current"

    @property
    def program(self) -> Path:
        """The path of the `corral` executable, through the `current` symlink."""
        return self.current / "bin" / "corral"

    def has(self, path: Path) -> bool:
        """Whether a path, or what it links to, is in this folder."""
        return self.path.resolve() in path.resolve().parents

    def release(self, version: str, digest: str) -> Path:
        """Return the folder for the archive with this version and SHA-256; it need not exist."""
        return self.path / "releases" / f"{version}-{digest[:12]}"

    def releases(self) -> list[Path]:
        """Return the complete releases, sorted by name."""
        return sorted(each for each in self.path.glob("releases/*") if installed_by(each) == "installer")

    def current_release(self) -> Path | None:
        """Return the release that `current` leads to, if any."""
        return self.path / os.readlink(self.current) if self.current.is_symlink() else None

    def make_current(self, release: Path) -> None:
        """Point `current` at a release, atomically and durably; raises OSError."""
        link = self.path / "current.new"
        link.unlink(missing_ok=True)
        link.symlink_to(Path("releases") / release.name)
        link.replace(self.current)
        folder = os.open(self.path, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)


def find_install_dir(release: Path | None = None) -> InstallDir | None:
    """Return the InstallDir of a release (default: this one), or None unless the installer created it."""
    release = (release or running_release()).resolve()
    return InstallDir(release.parent.parent) if installed_by(release) == "installer" else None
