"""Rebuilds wheels (PEP 427) from installed files: Corral itself, and the packages that it depends on.

The output must be byte-identical on every host, because the join command contains its digest.  Wheels are therefore not
compressed: compression libraries differ in their output.
"""

import base64
import csv
import hashlib
import io
import os
import re
import sys
import threading
import zipfile
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import lru_cache
from importlib.metadata import Distribution, PackageNotFoundError, distribution, distributions
from importlib.util import find_spec
from pathlib import Path

from node.config import VERSION

NAME = f"corral-{VERSION}-py3-none-any.whl"
DEPENDENCIES = "dependencies.zip"
"""The file name of the archive from `make_dependencies`."""
CACHE_SECONDS = 60.0
"""Seconds for which all downloads share one copy of the dependencies; it has some 10 MB."""

_PACKAGES = ("dns", "node", "protocol")
_INFO = f"corral-{VERSION}.dist-info"
_WHEEL = b"Wheel-Version: 1.0\nGenerator: corral\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
_INCLUDED_METADATA = ("METADATA", "entry_points.txt", "LICENSE")
"""The installer's files about this release that the wheel includes."""
_EXCLUDED_METADATA = ("INSTALLER", "RECORD", "REQUESTED", "direct_url.json")
"""The installer's files about one installation, which no wheel has."""
_OLDEST = (1980, 1, 1, 0, 0, 0)
"""The earliest time that a zip archive can contain."""


class NoPackageError(Exception):
    """This node runs from files that were not installed as a package."""


@lru_cache(maxsize=1)
def make_wheel() -> bytes:
    """Return the wheel of the running Corral, or raise NoPackageError. Reads many files, so run it in a thread."""
    files = {f"{_INFO}/WHEEL": _WHEEL, **_read_metadata()}
    for package in _PACKAGES:
        files |= _read_package(package)
    return _pack(files, _INFO)


@lru_cache(maxsize=1)
def package_digest() -> str:
    """Return the SHA-256 of the wheel, or zeros if there is none; make the first call in a thread."""
    try:
        return hashlib.sha256(make_wheel()).hexdigest()
    except NoPackageError:
        return "0" * 64


_packing = threading.Lock()


def make_dependencies() -> bytes:
    """Return a zip archive of the wheels of `pack_dependencies`; run it in a thread."""
    with _packing:
        return _cached_dependencies()


@lru_cache(maxsize=1)
def _cached_dependencies() -> bytes:
    forget = threading.Timer(CACHE_SECONDS, _cached_dependencies.cache_clear)
    forget.daemon = True
    forget.start()
    return _zip(pack_dependencies(), zipfile.ZIP_DEFLATED)


@lru_cache(maxsize=1)
def digests() -> tuple[str, str]:
    """Return the SHA-256 of the wheel and that of the dependencies; make the first call in a thread."""
    with _packing:
        return package_digest(), _dependencies_digest()


@lru_cache(maxsize=1)
def _dependencies_digest() -> str:
    """Return the digest from a cache of its own, so that callers who have waited for the first do not pack again."""
    return hashlib.sha256(_zip(pack_dependencies(), zipfile.ZIP_DEFLATED)).hexdigest()


def pack_dependencies(environment: Path | None = None) -> Iterator[tuple[str, bytes]]:
    """Rebuild a wheel for each installed dependency of Corral, and yield its file name and content.

    `environment` is the virtual environment to read; by default, that of this process. Each wheel keeps the tags of the
    original, so pip installs it only where the platform and the Python version match.
    """
    path = sys.path if environment is None else [str(each) for each in environment.glob("lib/python*/site-packages")]
    needed: dict[str, Distribution] = {}
    waiting = ["corral"]
    while waiting:
        name = re.sub(r"[-_.]+", "_", waiting.pop()).lower()
        # What is not installed is for other platforms.
        if name not in needed and (found := next(iter(distributions(name=name, path=path)), None)) is not None:
            needed[name] = found
            waiting += [re.split(r"[^\w.-]", each)[0] for each in found.requires or () if "extra ==" not in each]
    for name, package in sorted(needed.items()):
        tags = [each.split("-") for each in re.findall(r"^Tag: (\S+)", package.read_text("WHEEL") or "", re.MULTILINE)]
        if name != "corral" and tags and package.read_text("RECORD"):
            tag = "-".join(".".join(sorted(set(part))) for part in zip(*tags, strict=True))
            yield f"{name}-{package.version}-{tag}.whl", _pack_installed(package)


def _pack_installed(package: Distribution) -> bytes:
    files, info = {}, ""
    root = package.locate_file("")
    # Strings, since pathlib would take most of the time for these thousands of files.
    paths = (row[0].split("/") for row in csv.reader((package.read_text("RECORD") or "").splitlines()) if row)
    for parts in sorted(paths):
        name, is_info = "/".join(parts), len(parts) == 2 and parts[0].endswith(".dist-info")
        info = parts[0] if is_info else info
        # Console scripts lie outside site-packages, and pip regenerates them.
        if parts[0] != ".." and not name.endswith(".pyc") and not (is_info and parts[1] in _EXCLUDED_METADATA):
            with suppress(FileNotFoundError), open(f"{root}/{name}", "rb", buffering=0) as file:  # Images omit some.
                files[name] = file.read()
    return _pack(files, info)


def _pack(files: dict[str, bytes], info: str) -> bytes:
    """Return a wheel of files, of which `info` is the .dist-info folder."""
    return _zip({**files, f"{info}/RECORD": _record(files, info)}.items())


def _zip(files: Iterable[tuple[str, bytes]], method: int = zipfile.ZIP_STORED) -> bytes:
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as wheel:
        for name, content in files:
            entry = zipfile.ZipInfo(name, _OLDEST)
            entry.external_attr = 0o100644 << 16
            wheel.writestr(entry, content, method, compresslevel=1)
    return archive.getvalue()


def _read_metadata() -> dict[str, bytes]:
    try:
        noted = distribution("corral").files or ()
    except PackageNotFoundError:
        raise NoPackageError("this node runs from no installed package") from None
    kept = [file for file in noted if file.parent.name.endswith(".dist-info") or file.name == "LICENSE"]
    return {
        f"{_INFO}/{'licenses/' if file.name == 'LICENSE' else ''}{file.name}": file.read_binary()
        for file in sorted(kept, key=lambda file: file.name)
        if file.name in _INCLUDED_METADATA
    }


def _read_package(name: str) -> dict[str, bytes]:
    spec = find_spec(name)
    assert spec is not None
    assert spec.origin is not None
    root = Path(spec.origin).parent
    return {f"{name}/{path.as_posix()}": (root / path).read_bytes() for path in _list_files(root, Path())}


def _list_files(root: Path, folder: Path) -> Iterator[Path]:
    """Yield the packaged files below `root / folder`, sorted and relative to `root`."""
    for entry in sorted(os.scandir(root / folder), key=lambda each: each.name):
        if _is_left_out(path := folder / entry.name):
            continue
        if entry.is_dir(follow_symlinks=False):
            yield from _list_files(root, path)
        elif entry.is_file():
            yield path


def _is_left_out(path: Path) -> bool:
    """Whether a package has no use for a file: compiled code, and what the web pages in `web/dist` were made from."""
    return "__pycache__" in path.parts or (path.parts[0] == "web" and path.parts[1:2] not in ((), ("dist",)))


def _record(files: dict[str, bytes], info: str) -> bytes:
    """Return the RECORD file, with the digest and size of each file."""
    lines = []
    for name, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        lines.append(f"{name},sha256={digest},{len(content)}\n")
    return "".join([*lines, f"{info}/RECORD,,\n"]).encode()
