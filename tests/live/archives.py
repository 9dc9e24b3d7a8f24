"""Corral from an archive, for tests in which a bare host installs it from the cluster."""

from pathlib import Path

from node.config import VERSION
from node.installation.layout import InstallDir
from node.installation.releases import install_release
from tests.fakes.releases import write_archive


def corral_from_archive(folder: Path) -> str:
    """Install an archive of this source in `folder`, and return the path of `corral`."""
    place = InstallDir(folder / "corral")
    place.make_current(install_release(place, write_archive(folder, VERSION)))
    return str(place.program)
