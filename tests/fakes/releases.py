"""Made-up releases: the files of this checkout with another version and perhaps a defect, or only a manifest."""

import io
import json
import subprocess
import tarfile
import zipfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from node.config import FEATURE_LEVEL, VERSION
from node.installation.archives import ARCHITECTURE
from node.installation.wheels import make_wheel
from scripts.buildlib import archiving
from scripts.buildlib.cores import pack_core
from scripts.lightlib.cluster import ROOT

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
        if level > FEATURE_LEVEL:  # Without uncommitted changes, there is no stash.
            commit = subprocess.check_output(["git", "stash", "create"], cwd=ROOT, text=True).strip() or "HEAD"
            made.writestr(f"node/migrations/released/{FEATURE_LEVEL}.zip", pack_core(ROOT, FEATURE_LEVEL, commit))
    return path


def write_archive(folder: Path, version: str, **more: Any) -> Path:
    """Return a real archive, with the options of `write_wheel`. The first one takes a minute, and needs a network."""
    return archiving.write_archive(write_wheel(folder, version, **more), folder)


def fake_archive(
    version: str = "9.0", *, level: int = 7, architecture: str = ARCHITECTURE, files: Mapping[str, bytes] = {}
) -> bytes:
    """Return an archive with only a manifest and `files`, which are executable."""
    manifest = json.dumps({"version": version, "feature_level": level, "architecture": architecture}).encode()
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:xz", preset=0) as tar:
        for name, content in {"release.json": manifest, **files}.items():
            member = tarfile.TarInfo(f"corral/{name}")
            member.size, member.mode = len(content), 0o755
            tar.addfile(member, io.BytesIO(content))
    return buffer.getvalue()
