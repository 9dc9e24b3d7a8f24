"""Release archives: Corral with its Python and libraries, for one architecture.  Runs none of an archive's code.

An archive is a .tar.xz with one folder, `corral`, which runs from any path.  Its first file is the manifest.  An
installed release keeps its archive, and serves it to hosts that join.
"""

import hashlib
import lzma
import platform
import tarfile
from functools import cache
from pathlib import Path
from typing import Annotated

import msgspec

from node.config import VERSION
from node.installation.layout import InstallError, running_release

ARCHITECTURE = platform.machine()
"""This machine's architecture, as `uname -m` prints it."""
NAME = f"corral-{VERSION}-linux-{ARCHITECTURE}.tar.xz"
"""The file name of this release's archive."""
FOLDER = "corral"
KEPT = "archive.tar.xz"
"""The name of the archive in the folder of an installed release."""
NO_DIGEST = "0" * 64
_MANIFEST = f"{FOLDER}/release.json"
_MAX_HEAD_BYTES = 16 * 1024
"""How much of an archive is decompressed to find the manifest."""


class ArchiveManifest(msgspec.Struct, frozen=True):
    """What an archive says about itself.  Later releases may add fields."""

    version: Annotated[str, msgspec.Meta(pattern=r"^[0-9][0-9A-Za-z.+]{0,63}\Z")]
    feature_level: int
    architecture: str


def read_manifest(path: Path) -> ArchiveManifest:
    """Return the manifest of an archive, whatever the file is called; InstallError for other files."""
    try:
        with lzma.open(path) as file:
            header, rest = file.read(tarfile.BLOCKSIZE), file.read(_MAX_HEAD_BYTES)
        member = tarfile.TarInfo.frombuf(header, "utf-8", "replace")
        return msgspec.json.decode(rest[: member.size] if member.name == _MANIFEST else b"", type=ArchiveManifest)
    except OSError as error:
        raise InstallError(f"{path} cannot be read: {error.strerror}", "a file from `scripts/build`") from None
    except lzma.LZMAError, EOFError, tarfile.TarError, msgspec.DecodeError:
        raise InstallError(f"{path.name} is no archive of Corral", f"a file such as {NAME}") from None


def verified_digest(path: Path) -> str:
    """Return a file's SHA-256; InstallError if a checksum file lies beside it and has another."""
    with path.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    checksum = Path(f"{path}.sha256")
    if checksum.exists() and checksum.read_bytes().split()[:1] != [digest.encode()]:
        raise InstallError(f"{path.name} does not match {checksum.name}", "copy or download both again")
    return digest


def own_archive() -> Path | None:
    """Return the archive of the running release; None if that is a wheel or a checkout."""
    path = running_release() / KEPT
    return path if path.exists() else None


@cache
def own_digest() -> str:
    """Return the SHA-256 of the running release's archive, or NO_DIGEST; make the first call in a thread."""
    return NO_DIGEST if (path := own_archive()) is None else verified_digest(path)
