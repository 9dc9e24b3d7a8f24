"""Reads the version and feature level of a wheel offered for an upgrade, without running any of its code.

The feature level is a number that tells which commands and fields of the cluster state a release knows.
"""

import re
import zipfile
import zlib
from pathlib import Path

from node.installation.releases import InstallError, wheel_version
from node.model import Wheel

MAX_CONFIG_BYTES = 256 * 1024
"""How much of the wheel's node/config.py is searched for the feature level."""
MAX_UNPACKED_BYTES = 256 * 1024 * 1024
MAX_FILES = 20_000
_LEVEL = re.compile(rb"^FEATURE_LEVEL = ([0-9]{1,6})$", re.MULTILINE)


def describe_wheel(path: Path, digest: str) -> Wheel | None:
    """Return a wheel's metadata for the cluster state, or None if the file is not a valid Corral wheel.

    `digest` is the file's SHA-256 in hex. It is copied into the result unchecked.
    """
    try:
        version, size = wheel_version(path), path.stat().st_size
        with zipfile.ZipFile(path) as archive:
            if not _is_bounded(archive.infolist()):
                return None
            with archive.open("node/config.py") as config:
                level = _LEVEL.search(config.read(MAX_CONFIG_BYTES))
    except InstallError, KeyError, RuntimeError, EOFError, OSError, ValueError, zipfile.BadZipFile, zlib.error:
        return None
    return None if level is None else Wheel(digest=digest, size=size, version=version, feature_level=int(level[1]))


def _is_bounded(files: list[zipfile.ZipInfo]) -> bool:
    """Return whether the archive is safe from zip bombs.  zipfile decompresses other methods without a limit."""
    is_plain = all(each.compress_type in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED) for each in files)
    return is_plain and len(files) <= MAX_FILES and sum(each.file_size for each in files) <= MAX_UNPACKED_BYTES
