"""Makes a release archive from a wheel of Corral: `WHEEL FOLDER`. node/installation/archives.py describes the format.

The archive is one tar file in two xz streams: Corral, and then the runtime. The runtime is cached, since compressing it
takes most of the time. There is no bytecode, which would not fit into the bridge; the installer compiles it.
"""

import fcntl
import hashlib
import io
import json
import lzma
import platform
import re
import sys
import tarfile
import tempfile
import zipfile
from collections.abc import Mapping
from pathlib import Path

from scripts.buildlib import runtime

CACHE = runtime.ROOT / ".tools/runtime"
MODIFIED_AT = 1_577_836_800
"""The time of every file, so that equal sources give equal archives."""
LAUNCHER = b"""\
#!/bin/sh
'''true'
self=$(command -p readlink -f "$0")
exec "${self%/*}/python" -P "$0" "$@"
'''
from node.cli import main

main()
"""
"""The commands: a shell script that runs itself with the Python beside it, wherever the release is."""


def write_archive(wheel: Path, folder: Path) -> Path:
    """Write the archive and its checksum file into `folder`, and return the archive."""
    with zipfile.ZipFile(wheel) as source:
        packaged = {f"{runtime.SITE_PACKAGES}/{name}": source.read(name) for name in source.namelist()}
        config = source.read("node/config.py").decode()
    (version,) = re.findall(r'(?m)^VERSION = "(.+)"$', config)
    (level,) = re.findall(r"(?m)^FEATURE_LEVEL = (\d+)$", config)
    manifest = {"version": version, "feature_level": int(level), "architecture": platform.machine()}
    files = {"release.json": json.dumps(manifest).encode(), "bin/corral": LAUNCHER, "bin/node": LAUNCHER, **packaged}
    content = lzma.compress(_tar_members(files), preset=3) + _compressed_runtime()
    path = folder / f"corral-{version}-linux-{platform.machine()}.tar.xz"
    folder.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    Path(f"{path}.sha256").write_text(f"{hashlib.sha256(content).hexdigest()}  {path.name}\n")
    return path


def _compressed_runtime() -> bytes:
    """Return the second stream of an archive, from the cache if nothing has changed."""
    inputs = [each.read_text() for each in (runtime.LOCK, Path(runtime.__file__), Path(__file__))]
    key = hashlib.sha256(repr((inputs, runtime.requirements(), runtime.PYTHON, platform.machine())).encode())
    cached = CACHE / f"{key.hexdigest()[:16]}.xz"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not cached.exists():
            for old in CACHE.glob("*.xz"):
                old.unlink()
            with tempfile.TemporaryDirectory(dir=CACHE) as work:
                runtime.build_runtime(release := Path(work, "release"), Path(work))
                paths = sorted(each for each in release.rglob("*") if each.is_file())
                members = _tar_members({str(each.relative_to(release)): each.read_bytes() for each in paths})
                Path(work, "new").write_bytes(lzma.compress(members + bytes(tarfile.RECORDSIZE)))
                Path(work, "new").replace(cached)
        return cached.read_bytes()


def _tar_members(files: Mapping[str, bytes]) -> bytes:
    """Return the files as members of a tar file below `corral/`, without the zeros that end such a file."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, content in files.items():
            member = tarfile.TarInfo(f"corral/{name}")
            member.size, member.mtime = len(content), MODIFIED_AT
            member.mode = 0o755 if name.startswith("bin/") else 0o644
            tar.addfile(member, io.BytesIO(content))
        return buffer.getvalue()


if __name__ == "__main__":
    print(write_archive(Path(sys.argv[1]), Path(sys.argv[2])))
