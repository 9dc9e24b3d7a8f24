"""Packs the context of a build as `docker build` does, on the machine that has the folder."""

import hashlib
import io
import os
import stat
import tarfile
from pathlib import Path
from typing import IO

from docker.utils.build import exclude_paths

DOCKERFILE = ".corral.Dockerfile"
"""The name of the Dockerfile in the archive, wherever it is from."""
_IGNORE = ".dockerignore"


def pack_context(folder: Path, dockerfile: bytes, rules: Path, out: IO[bytes]) -> None:
    """Write `folder` and the Dockerfile to `out` as a tar archive, applying the ignore file `rules`.

    Raises OSError.
    """
    # The classic builder takes the Dockerfile and the rules out of the context if the rules name them.
    added = {DOCKERFILE: dockerfile, _IGNORE: f"{DOCKERFILE}\n{_IGNORE}\n".encode()}
    with tarfile.open(fileobj=out, mode="w|") as archive:
        # These come first: BuildKit does not recognise an archive that begins with an extended header.
        for path, content in added.items():
            member = tarfile.TarInfo(path)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
        for path in _list_context(folder, rules):
            archive.add(folder / path, path, recursive=False, filter=_owned_by_root)


def digest_context(folder: Path, dockerfile: bytes, rules: Path) -> str:
    """Return a digest of what `pack_context` packs, apart from the times of the files. Raises OSError."""
    digest = hashlib.sha256(repr(dockerfile).encode())
    for name in _list_context(folder, rules):
        mode, content = (path := folder / name).lstat().st_mode, ""
        if stat.S_ISLNK(mode):
            content = os.readlink(path)
        elif stat.S_ISREG(mode):
            with path.open("rb") as file:
                content = hashlib.file_digest(file, "sha256").hexdigest()
        digest.update(repr((name, mode, content)).encode())
    return digest.hexdigest()


def _list_context(folder: Path, rules: Path) -> list[str]:
    """Return the sorted relative paths in `folder` that the ignore file `rules` does not exclude."""
    lines = map(str.strip, rules.read_text("utf-8-sig", "replace").splitlines() if rules.is_file() else ())
    patterns = [each for each in lines if each and not each.startswith("#")]
    return sorted(exclude_paths(str(folder), patterns, DOCKERFILE) - {DOCKERFILE, _IGNORE})


def _owned_by_root(member: tarfile.TarInfo) -> tarfile.TarInfo:
    """Reset the owner, which differs between users and would invalidate the build cache."""
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    return member
