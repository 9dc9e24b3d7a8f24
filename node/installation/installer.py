"""Installs Corral on a host: the packages that it needs, a release, and its commands.

node.installation.bootstrap runs this from a temporary copy of the archive, which is its only argument.  It starts and
stops no node.  CORRAL_PLACE and CORRAL_BIN choose other folders than /opt/corral and /usr/local/bin.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from node.config import VERSION
from node.installation.layout import BIN, DEFAULT_INSTALL_DIR, InstallDir, InstallError
from node.installation.releases import install_release

SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PACKAGES = {"docker": "docker.io", "nft": "nftables", "iptables": "iptables"}
"""Maps each required program to the Debian or Ubuntu package that provides it."""
DOCKER_PARTS = ("~n^docker-cli$!~v", "~n^docker-buildx$!~v")
"""Apt patterns for the packages that Debian 13 has split off `docker.io`. They match nothing where those do not exist.

`docker.io` only recommends them, and many cloud images install no recommended packages.
"""


def main() -> None:
    """Install the archive that the argument names, or exit with a message."""
    install_dir = InstallDir(Path(os.environ.get("CORRAL_PLACE") or DEFAULT_INSTALL_DIR).absolute())
    try:
        _refuse_foreign(install_dir)
        _install_packages()
        _print_status(f"installing Corral {VERSION} into {install_dir.path}")
        install_dir.make_current(install_release(install_dir, Path(sys.argv[1])))
        _print_status(link_commands(install_dir, Path(os.environ.get("CORRAL_BIN") or BIN), _search_path()))
    except InstallError as error:
        raise SystemExit(f"corral: {error}\n  try: {error.try_}, then this again") from None
    except OSError as error:
        raise SystemExit(f"corral: {error}\n  try: fix that, then this again") from None


def _print_status(text: str) -> None:
    sys.stdout.write(f"corral: {text}\n")
    sys.stdout.flush()


def _search_path() -> str:
    return f"{os.environ.get('PATH', '')}:{SYSTEM_PATH}"


def _refuse_foreign(install_dir: InstallDir) -> None:
    """Refuse an installation directory with unrelated files, because `uninstall` removes all of it."""
    is_ours = (install_dir.path / "releases").is_dir() or (install_dir.path / "bin" / "corral").exists()
    is_system = (install_dir.path / "bin").is_dir() and not (install_dir.path / "pyvenv.cfg").exists()
    if install_dir.path.exists() and any(install_dir.path.iterdir()) and (is_system or not is_ours):
        raise InstallError(f"{install_dir.path} has other files", "move them away, or set CORRAL_PLACE to a new folder")


def _install_packages() -> None:
    missing = [package for name, package in PACKAGES.items() if shutil.which(name, path=_search_path()) is None]
    names, has_apt = " ".join(missing), shutil.which("apt-get") is not None
    if missing and not has_apt:
        names = names.replace("docker.io", "Docker")
        raise InstallError(f"this host lacks: {names}", "install that with its package manager")
    if missing and not _try_apt_install(missing, DOCKER_PARTS if "docker.io" in missing else ()):
        raise InstallError(f"apt-get could not install {names}", f"apt-get install {names}")
    for name, use in (("restic", "backups"), ("rsync", "moves of volumes"), ("git", "catalogs")):
        if shutil.which(name, path=_search_path()) is None and not (has_apt and _try_apt_install([name])):
            _print_status(f"this host lacks {name}, which only {use} need: install that with its package manager")


def _try_apt_install(missing: list[str], patterns: tuple[str, ...] = ()) -> bool:
    _print_status(f"installing {' '.join(missing)}")
    apt = ["apt-get", "-qq", "-o", "DPkg::Lock::Timeout=300"]
    variables = {**os.environ, "DEBIAN_FRONTEND": "noninteractive", "PATH": _search_path()}
    # One source that does not answer fails the update, but not the installation.
    for words in (["update"], ["install", "--yes", *missing, *patterns]):
        done = subprocess.run(
            [*apt, *words], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, env=variables, check=False
        )
    return done.returncode == 0


def link_commands(install_dir: InstallDir, folder: Path, search_path: str) -> str:
    """Symlink the commands `corral` and `node` into `folder`, and return a status line for the user.

    `node` is left out if another program has that name in `folder` or on `search_path`.
    """
    folder.mkdir(parents=True, exist_ok=True)
    _link(folder / "corral", install_dir.program)
    nodes = [folder / "node", *(Path(each, "node") for each in search_path.split(":") if each)]
    other = next((each for each in nodes if each.is_file() and not install_dir.has(each)), None)
    if other is None:
        _link(folder / "node", install_dir.current / "bin" / "node")
        return f"the command is {folder / 'corral'}; `node` is the same program"
    if install_dir.has(folder / "node"):
        (folder / "node").unlink()
    return f"the command is {folder / 'corral'}; type it where the documentation says `node`, which here is {other}"


def _link(link: Path, target: Path) -> None:
    new = link.with_name(f".{link.name}.new")
    new.unlink(missing_ok=True)
    new.symlink_to(target)
    new.replace(link)


if __name__ == "__main__":
    main()
