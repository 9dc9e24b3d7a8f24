"""Rebuilds Corral's wheel (PEP 427) from the installed files, for those who install the command line with pipx.

The output must be byte-identical on every host, because the install command contains its digest.  The wheel is
therefore not compressed: compression libraries differ in their output.
"""

import base64
import hashlib
import io
import os
import zipfile
from collections.abc import Iterator
from functools import lru_cache
from importlib.metadata import PackageNotFoundError, distribution
from importlib.util import find_spec
from pathlib import Path

from node.config import VERSION

NAME = f"corral-{VERSION}-py3-none-any.whl"

_PACKAGES = ("dns", "node", "protocol")
_INFO = f"corral-{VERSION}.dist-info"
_WHEEL = b"Wheel-Version: 1.0\nGenerator: corral\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
_INCLUDED_METADATA = ("METADATA", "entry_points.txt", "LICENSE")
"""The installer's files about this release that the wheel includes."""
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
    return _zip({**files, f"{_INFO}/RECORD": _record(files)})


@lru_cache(maxsize=1)
def package_digest() -> str:
    """Return the SHA-256 of the wheel, or zeros if there is none; make the first call in a thread."""
    try:
        return hashlib.sha256(make_wheel()).hexdigest()
    except NoPackageError:
        return "0" * 64


def _zip(files: dict[str, bytes]) -> bytes:
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as wheel:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name, _OLDEST)
            entry.external_attr = 0o100644 << 16
            wheel.writestr(entry, content)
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


def _record(files: dict[str, bytes]) -> bytes:
    """Return the RECORD file, with the digest and size of each file."""
    lines = []
    for name, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        lines.append(f"{name},sha256={digest},{len(content)}\n")
    return "".join([*lines, f"{_INFO}/RECORD,,\n"]).encode()
