"""Installs Corral on a host: the packages that it needs, a release, and its commands.

scripts/install and the join script run this from the wheel itself: `WHEEL [DEPENDENCIES.zip]`.  It starts and stops no
node.  CORRAL_PLACE and CORRAL_BIN choose other folders than /opt/corral and /usr/local/bin.
"""

import os
import shutil
import subprocess
import sys
import zipfile
from importlib.util import find_spec
from pathlib import Path

from node.installation.layout import BIN, PLACE, InstallDir
from node.installation.releases import InstallError, install_release

SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PACKAGES = {"docker": "docker.io", "nft": "nftables", "iptables": "iptables"}
"""Debian's and Ubuntu's package for each program."""


def main() -> None:
    """Install the wheel that the arguments name, or exit with a message."""
    place = InstallDir(Path(os.environ.get("CORRAL_PLACE") or PLACE).absolute())
    wheel, dependencies = Path(sys.argv[1]).absolute(), None
    try:
        _refuse_foreign(place)
        _install_packages()
        if len(sys.argv) > 2:
            dependencies = wheel.parent / "dependencies"
            with zipfile.ZipFile(sys.argv[2]) as archive:
                archive.extractall(dependencies)
        _say(f"installing {wheel.name} into {place.path}")
        place.make_current(install_release(place, wheel, dependencies))
        _say(link_commands(place, Path(os.environ.get("CORRAL_BIN") or BIN), _search_path()))
    except InstallError as error:
        raise SystemExit(f"corral: {error}\n  try: {error.try_}, then this again") from None
    except OSError as error:
        raise SystemExit(f"corral: {error}\n  try: fix that, then this again") from None


def _say(text: str) -> None:
    sys.stdout.write(f"corral: {text}\n")
    sys.stdout.flush()


def _search_path() -> str:
    return f"{os.environ.get('PATH', '')}:{SYSTEM_PATH}"


def _refuse_foreign(place: InstallDir) -> None:
    """`uninstall` removes the whole place, so nothing else may be in it."""
    is_ours = (place.path / "releases").is_dir() or (place.path / "bin" / "corral").exists()
    is_system = (place.path / "bin").is_dir() and not (place.path / "pyvenv.cfg").exists()
    if place.path.exists() and any(place.path.iterdir()) and (is_system or not is_ours):
        raise InstallError(f"{place.path} has other files", "move them away, or set CORRAL_PLACE to a new folder")


def _install_packages() -> None:
    missing = [package for name, package in PACKAGES.items() if shutil.which(name, path=_search_path()) is None]
    missing += [] if find_spec("ensurepip") else [f"python3.{sys.version_info.minor}-venv"]
    names, has_apt = " ".join(missing), shutil.which("apt-get") is not None
    if missing and not has_apt:
        names = names.replace("docker.io", "Docker")
        raise InstallError(f"this host lacks: {names}", "install that with its package manager")
    if missing and not _apt_installs(missing):
        raise InstallError(f"apt-get could not install {names}", f"apt-get install {names}")
    for name, use in (("restic", "backups"), ("rsync", "moves of volumes"), ("git", "catalogs")):
        if shutil.which(name, path=_search_path()) is None and not (has_apt and _apt_installs([name])):
            _say(f"this host lacks {name}, which only {use} need: install that with its package manager")


def _apt_installs(missing: list[str]) -> bool:
    _say(f"installing {' '.join(missing)}")
    apt = ["apt-get", "-qq", "-o", "DPkg::Lock::Timeout=300"]
    variables = {**os.environ, "DEBIAN_FRONTEND": "noninteractive", "PATH": _search_path()}
    # One source that does not answer fails the update, but not the installation.
    for words in (["update"], ["install", "--yes", *missing]):
        done = subprocess.run(
            [*apt, *words], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, env=variables, check=False
        )
    return done.returncode == 0


def link_commands(place: InstallDir, folder: Path, search_path: str) -> str:
    """Link `corral` into a folder, and `node` unless another program has that name; return a line that says which."""
    folder.mkdir(parents=True, exist_ok=True)
    _link(folder / "corral", place.program)
    nodes = [folder / "node", *(Path(each, "node") for each in search_path.split(":") if each)]
    other = next((each for each in nodes if each.is_file() and not place.has(each)), None)
    if other is None:
        _link(folder / "node", place.current / "bin" / "node")
        return f"the command is {folder / 'corral'}; `node` is the same program"
    if place.has(folder / "node"):
        (folder / "node").unlink()
    return f"the command is {folder / 'corral'}; type it where the documentation says `node`, which here is {other}"


def _link(link: Path, target: Path) -> None:
    new = link.with_name(f".{link.name}.new")
    new.unlink(missing_ok=True)
    new.symlink_to(target)
    new.replace(link)


if __name__ == "__main__":
    main()
