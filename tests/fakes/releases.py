"""Wheels of made-up releases: the files of this checkout with another version, and perhaps a defect."""

import io
import zipfile
from collections.abc import Mapping
from pathlib import Path

from node.config import FEATURE_LEVEL, VERSION
from node.installation.wheels import make_wheel

CANNOT_START = {
    "node/daemon.py": ("        folder.acquire()\n", "        raise SystemExit('this release is broken')\n")
}


def write_wheel(
    folder: Path, version: str, *, level: int = FEATURE_LEVEL, edits: Mapping[str, tuple[str, str]] | None = None
) -> Path:
    """Return the file; `edits` has, by the name of a file, a text in it and its replacement."""
    path = folder / f"corral-{version}-py3-none-any.whl"
    with zipfile.ZipFile(io.BytesIO(make_wheel())) as own, zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as made:
        for name in own.namelist():
            content = own.read(name)
            if name == "node/config.py" or ".dist-info/" in name:
                content = content.replace(VERSION.encode(), version.encode())
                content = content.replace(b"FEATURE_LEVEL = %d" % FEATURE_LEVEL, b"FEATURE_LEVEL = %d" % level)
            if name in (edits or {}):
                old, new = (each.encode() for each in (edits or {})[name])
                assert old in content
                content = content.replace(old, new)
            made.writestr(name.replace(VERSION, version), content)
    return path
