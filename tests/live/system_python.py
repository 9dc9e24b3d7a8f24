"""Corral on the distribution's Python, for tests in which a bare host installs it from the cluster."""

from pathlib import Path

from node.installation.wheels import NAME, make_wheel
from scripts.lightlib.releases import install_on_system_python


def corral_on_system_python(folder: Path) -> str:
    """Install this source into a virtual environment in `folder`, and return the path of `corral`.

    Lab hosts reach no package index, so the libraries that the first host serves must fit the joining host's Python.
    """
    (folder / NAME).write_bytes(make_wheel())
    return str(install_on_system_python(folder / NAME, folder) / "bin/corral")
