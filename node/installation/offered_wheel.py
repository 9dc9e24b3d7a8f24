"""Reads which release a wheel has, without running anything of it."""

import re
import zipfile
import zlib
from pathlib import Path

from node.installation.releases import InstallError, wheel_version
from node.model import Wheel

MAX_CONFIG_BYTES = 256 * 1024
_LEVEL = re.compile(rb"^FEATURE_LEVEL = ([0-9]{1,6})$", re.MULTILINE)


def describe_wheel(path: Path, digest: str) -> Wheel | None:
    """Return what the state keeps of a wheel; None unless it is one of Corral."""
    try:
        version, size = wheel_version(path), path.stat().st_size
        with zipfile.ZipFile(path) as archive, archive.open("node/config.py") as config:
            level = _LEVEL.search(config.read(MAX_CONFIG_BYTES))
    except (InstallError, KeyError, RuntimeError, EOFError, OSError, ValueError, zipfile.BadZipFile, zlib.error):
        return None
    return None if level is None else Wheel(digest=digest, size=size, version=version, feature_level=int(level[1]))
