"""Builds the runtime of a release archive: conda-forge's CPython, pruned, with the locked libraries."""

import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).parents[2]
LOCK = ROOT / "scripts/requirements.lock"
PYTHON = (ROOT / ".python-version").read_text().strip()
STDLIB = f"lib/python{PYTHON}"
SITE_PACKAGES = f"{STDLIB}/site-packages"
GLIBC = 28
"""The libraries need at most this minor version of glibc 2."""
UNUSED = (
    *("__pycache__", "site-packages", "config-*", "build-details.json", "ensurepip", "venv", "pydoc_data", "profiling"),
    *("tkinter", "_tkinter.*", "idlelib", "turtledemo", "turtle.py", "curses", "_curses*", "readline.*"),
    *("test", "_test*", "_ctypes_test.*", "xx*", "_xx*"),
)
"""Names that are left out of the standard library."""
HOST_PATHS = {"/ssl/certs": "/etc/ssl/certs", "/ssl/cert.pem": "/etc/ssl/cert.pem"}
"""Where OpenSSL looks for CAs below conda's prefix, and where hosts have them."""
NO_PREFIX = b"/dev/null"
"""Replaces conda's prefix elsewhere. No user of a host can create a file below it, such as a config for OpenSSL."""


def requirements() -> list[str]:
    """Return the libraries that Corral needs at run time."""
    needed: list[str] = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    return needed


def build_runtime(release: Path, work: Path) -> None:
    """Fill the new folder `release`; `work` is for temporary files."""
    prefix = work / "conda"
    variables = {"CORRAL_BOOTSTRAP_PYTHON": sys.executable, **os.environ}
    subprocess.run([ROOT / "scripts/conda", prefix, f"python={PYTHON}", "binutils"], env=variables, check=True)
    _copy_python(prefix, release)
    _list_licenses(prefix, release)
    binaries = [release / "bin/python", *release.rglob("*.so"), *release.glob("lib/*.so.*")]
    subprocess.run([prefix / "bin/strip", "--strip-unneeded", *binaries], check=True)
    for path in binaries:
        path.write_bytes(_relocate(path.read_bytes(), bytes(prefix)))
    for path in (release / STDLIB).glob("_sysconfig*"):
        path.write_bytes(path.read_bytes().replace(bytes(prefix), NO_PREFIX))
    _install_libraries(prefix / "bin/python", release / SITE_PACKAGES)


def _copy_python(prefix: Path, release: Path) -> None:
    shutil.copytree(prefix / STDLIB, release / STDLIB, ignore=shutil.ignore_patterns(*UNUSED))
    (release / "bin").mkdir()
    shutil.copy(prefix / "bin/python", release / "bin/python")
    # Python then leaves out the packages in the user's home (PEP 405).
    (release / "pyvenv.cfg").write_text("include-system-site-packages = false\n")
    modules = (prefix / each.relative_to(release) for each in release.rglob("*.so"))
    linked = subprocess.check_output(["ldd", prefix / "bin/python", *modules], text=True)
    for name, path in set(re.findall(r"(\S+) => (\S+)", linked)):
        if Path(path).is_relative_to(prefix):
            shutil.copy(path, release / "lib" / name)
    # Rust's extension modules need it, and a minimal host may lack it.
    shutil.copy(prefix / "lib/libgcc_s.so.1", release / "lib")


def _list_licenses(prefix: Path, release: Path) -> None:
    """Name the conda packages of which the release has a file. Python's packages carry their own licences."""
    records = (json.loads(each.read_text()) for each in sorted(prefix.glob("conda-meta/*.json")))
    used = (each for each in records if any((release / name).is_file() for name in each["files"]))
    (release / "licenses.txt").write_text("".join("{name} {version}: {license}\n".format_map(each) for each in used))


def _relocate(binary: bytes, prefix: bytes) -> bytes:
    """Replace conda's prefix in the C strings of a binary. As in conda itself, padding keeps each string's length."""

    def replace(string: re.Match[bytes]) -> bytes:
        host_path = HOST_PATHS.get(string[0].removeprefix(prefix).decode(errors="replace"))
        text = host_path.encode() if host_path else string[0].replace(prefix, NO_PREFIX)
        return text.ljust(len(string[0]), b"\0")

    return re.sub(re.escape(prefix) + rb"[^\0]*", replace, binary)


def _install_libraries(python: Path, target: Path) -> None:
    machine = platform.machine()
    tags = [f"manylinux2014_{machine}", *(f"manylinux_2_{minor}_{machine}" for minor in range(GLIBC, 16, -1))]
    pip: list[str | Path] = [python, "-I", "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    pip += ["--root-user-action=ignore", "--no-compile", "--only-binary=:all:", *(f"--platform={tag}" for tag in tags)]
    pip += ["--require-hashes", "--constraint", LOCK, "--target", target]
    subprocess.run([*pip, *requirements()], stdout=sys.stderr, check=True)
    shutil.rmtree(target / "bin")  # Their first lines name a folder of this machine.
    for record in target.glob("*.dist-info/RECORD"):
        record.write_text(re.sub(r"(?m)^\.\./.*\n", "", record.read_text()))
