"""Reads the release archives that a user names on the command line."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from node.cli.errors import CliError
from node.installation.archives import read_manifest, verified_digest
from node.installation.layout import InstallError


@dataclass(frozen=True, slots=True)
class ArchiveFile:
    """A release archive on this machine."""

    path: Path
    digest: str
    version: str


def read_archives(paths: Sequence[Path]) -> dict[str, ArchiveFile]:
    """Return the archives by architecture; CliError unless they are intact, of one release, and one for each."""
    found: dict[str, ArchiveFile] = {}
    for path in paths:
        try:
            manifest, digest = read_manifest(path), verified_digest(path)
        except InstallError as error:
            raise CliError(str(error), None, error.try_) from None
        if manifest.architecture in found or any(each.version != manifest.version for each in found.values()):
            why = f"it is {manifest.version} for {manifest.architecture}"
            raise CliError(f"{path.name} does not fit the others", why, "one release, one archive per architecture")
        found[manifest.architecture] = ArchiveFile(path, digest, manifest.version)
    return found
