"""Catalog archives: one zip file with a catalog's template files and their index. All functions block.

The daemon keeps only the index in memory. A copy names the release that has made it: another release makes a new one at
its next refresh, since its readers may differ.
"""

import zipfile
from collections.abc import Iterator, Mapping
from pathlib import Path

import msgspec

from node.capabilities.catalog.templates.reading import is_wanted, read_catalog
from node.capabilities.catalog.templates.template import Files, OpenCatalog, Template
from node.config import VERSION

INDEX = ".git/index.json"
"""Path of the index in the archive; no repository can have a file there."""
LIBRARY = Path(__file__).with_name("library")
"""The directory of the built-in catalog of application templates that ships with Corral."""


class _ArchivedFiles(Mapping[str, bytes]):
    """Reads a file when it is asked for, also after the archive was deleted."""

    def __init__(self, archive: zipfile.ZipFile) -> None:
        self._archive = archive
        self._names = dict.fromkeys(name for name in archive.namelist() if name != INDEX)

    def __getitem__(self, name: str) -> bytes:
        return self._archive.read(name)

    def __contains__(self, name: object) -> bool:
        return name in self._names

    def __iter__(self) -> Iterator[str]:
        return iter(self._names)

    def __len__(self) -> int:
        return len(self._names)


def write_archive(path: Path, commit: str, files: Files) -> int:
    """Write a zip archive of `files` and an index of their templates; return the number of templates.

    `commit` is the git commit that the files come from. Takes seconds of CPU time.
    """
    templates = read_catalog(files)
    with zipfile.ZipFile(path, "w") as archive:
        archive.comment = commit.encode()
        for name, content in (*files.items(), (INDEX, msgspec.json.encode(templates))):
            archive.writestr(zipfile.ZipInfo(name), content, zipfile.ZIP_DEFLATED)
    return len(templates)


def open_archive(path: Path) -> OpenCatalog:
    """Open a catalog archive; raise ValueError if it is damaged."""
    try:
        archive = zipfile.ZipFile(path)
        templates = msgspec.json.decode(archive.read(INDEX), type=tuple[Template, ...])
    except Exception:  # Of zipfile, zlib, msgspec or the disk.
        raise ValueError(f"{path} cannot be read") from None
    return OpenCatalog(archive.comment.decode(errors="replace"), _ArchivedFiles(archive), templates)


def open_library() -> OpenCatalog:
    """Read the built-in catalog from LIBRARY. It has no git commit, so its `commit` is Corral's version."""
    paths = {path.relative_to(LIBRARY).as_posix(): path for path in sorted(LIBRARY.rglob("*")) if path.is_file()}
    files = {name: path.read_bytes() for name, path in paths.items() if is_wanted(name)}
    return OpenCatalog(VERSION, files, tuple(read_catalog(files)))
