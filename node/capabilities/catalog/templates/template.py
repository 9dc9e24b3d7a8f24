"""What a catalog offers: templates, their versions, and the questions of a version (docs/catalog.md).

Every format is read into Rancher's: a version is a `docker-compose.yml` and a `rancher-compose.yml` whose `.catalog`
has the questions.  So a launch is an ordinary new stack with these files, and the answers as its variables.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from node.compose.project import ComposeFiles

Files = Mapping[str, bytes]
"""The files of a catalog or of one template, by their relative paths with `/`.  A value may be read only when asked."""
SWARM_ROOT = "swarm-templates"
SWARM_PREFIX = "swarm*"
"""Begins the name in ids of a template for Swarm, as in Rancher: one for Cattle may have the same folder."""


class TemplateError(Exception):
    """A template cannot be used; the text names the file, and the line if it is known."""


@dataclass(frozen=True, slots=True)
class Version:
    """What is launched."""

    revision: str
    """Its name in ids: the folder's name in Rancher's format."""
    name: str
    """What people are shown, such as `1.4.2`."""
    files: ComposeFiles
    readme: str = ""
    """Markdown by a stranger."""
    upgrade_from: str = ""
    """A range of the names of versions that may be upgraded to this one; empty: all earlier ones."""
    warnings: tuple[str, ...] = ()
    """What the format has, and the files lack."""


@dataclass(frozen=True, slots=True)
class Template:
    """An application of a catalog, with what a list shows of it."""

    folder: str
    """Its name in ids."""
    path: str
    """Of its folder in the catalog."""
    name: str
    description: str = ""
    categories: tuple[str, ...] = ()
    maintainer: str = ""
    license: str = ""
    project_url: str = ""
    icon: str = ""
    """The path of that file in the catalog, if there is one."""
    versions: tuple[tuple[str, str], ...] = ()
    """Revision and name of each, the oldest first."""
    default_revision: str = ""
    problem: str = ""
    """Why it cannot be read; then it has no versions."""

    @property
    def base(self) -> str:
        """The orchestration that it is for; that of Cattle has no name."""
        return "swarm" if self.folder.startswith(SWARM_PREFIX) else ""


@dataclass(frozen=True, slots=True, eq=False)
class OpenCatalog:
    """One commit of a source, as a host serves it."""

    commit: str
    files: Files
    """Reading one may wait for the disk."""
    templates: tuple[Template, ...]
