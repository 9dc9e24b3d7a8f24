"""Programs of other Debian suites than the machine's, such as unstable's Docker, unpacked into the lab's cache.

Nothing is installed: apt runs with lists of its own, against the machine's mirror, and checks Debian's signatures.
Dependencies are not fetched, so a program that needs more than the machine's libraries must name them.
"""

import fcntl
import os
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from scripts.lablib import ground
from scripts.lablib.errors import LabError
from scripts.lablib.layout import cache_folder

SUITES = ("trixie", "sid")
_KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
_PROGRAM_FOLDERS = ("usr/bin", "usr/sbin", "usr/libexec/docker/cli-plugins")


def fetch_programs(suite: str, packages: Sequence[str], say: Callable[[str], None]) -> Path:
    """Return one folder with the programs of these packages.  They are downloaded once; delete the folder to update."""
    cache = cache_folder() / "suites"
    cache.mkdir(parents=True, exist_ok=True)
    folder = cache / "+".join((suite, *packages))
    with (cache / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            say(f"fetching {', '.join(packages)} of Debian {suite} (once)")
            with tempfile.TemporaryDirectory(dir=cache) as work:
                _download(suite, packages, Path(work))
                _unpack(Path(work)).rename(folder)
    return folder


def fetch_with_libraries(suite: str, program: str, packages: Sequence[str]) -> Path:
    """Return a script that runs `program`, a path in these packages, with their libraries and the suite's C library."""
    folder = cache_folder() / "suites" / f"{suite}+{Path(program).name}+libraries"
    folder.mkdir(parents=True, exist_ok=True)
    script = folder / "run"
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not script.exists():
            with tempfile.TemporaryDirectory(dir=folder) as work:
                _download(suite, ("libc6", *packages), Path(work))
                _extract(Path(work), folder)
            loader = next(folder.glob("usr/lib/*/ld-linux*"))
            command = f'{loader} --argv0 "$0" --library-path {loader.parent} {folder / program}'
            script.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
            script.chmod(0o755)
    return script


def fetch_lists(suite: str, work: Path) -> list[str]:
    """Fetch a suite's package lists into the folder `work`, and return the options with which apt uses them."""
    (work / "lists" / "partial").mkdir(parents=True)
    (work / "sources.list").write_text(f"deb [signed-by={_KEYRING}] {_find_mirror()} {suite} main\n")
    settings = {
        "Dir::Etc::sourcelist": work / "sources.list",
        "Dir::Etc::sourceparts": os.devnull,
        "Dir::State::lists": work / "lists",
        "Dir::State::status": os.devnull,
        "Dir::Cache": work,
        "APT::Sandbox::User": "root",
        "Acquire::Languages": "none",
        "Acquire::Retries": 3,
    }
    options = [f"-o{name}={value}" for name, value in settings.items()]
    ground.apt([*options, "update"])
    return options


def _download(suite: str, packages: Sequence[str], work: Path) -> None:
    ground.apt([*fetch_lists(suite, work), "download", *packages], cwd=work)


def _find_mirror() -> str:
    ground.refresh_lists()
    query = ["apt-get", "indextargets", "--format=$(REPO_URI)", "Label: Debian"]
    mirrors = subprocess.run(query, capture_output=True, text=True, check=False).stdout.split()
    if not mirrors:
        raise LabError(
            "apt knows no mirror of Debian: run `apt-get update`, or give the lab a folder with the programs"
        )
    return mirrors[0]


def _extract(work: Path, tree: Path) -> None:
    for package in work.glob("*.deb"):
        subprocess.run(["dpkg-deb", "--extract", str(package), str(tree)], check=True)


def _unpack(work: Path) -> Path:
    tree, programs = work / "tree", work / "programs"
    programs.mkdir()
    _extract(work, tree)
    for folder in _PROGRAM_FOLDERS:
        for program in (tree / folder).glob("*"):
            if not program.is_symlink():
                program.rename(programs / program.name)
    return programs
