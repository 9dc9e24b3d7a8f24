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
"""Prefix of Swarm templates in ids, as in Rancher: a Cattle template may have the same folder name."""


class TemplateError(Exception):
    """A template cannot be used; the text names the file, and the line if it is known."""


@dataclass(frozen=True, slots=True)
class Version:
    """One launchable version of a template, with its compose files."""

    revision: str
    """Its name in ids: the folder's name in Rancher's format."""
    name: str
    """The display name, such as `1.4.2`."""
    files: ComposeFiles
    readme: str = ""
    """Untrusted Markdown."""
    upgrade_from: str = ""
    """A range of the names of versions that may be upgraded to this one; empty: all earlier ones."""
    warnings: tuple[str, ...] = ()
    """Warnings from the conversion, such as features of the original that the compose files lack."""


@dataclass(frozen=True, slots=True)
class Template:
    """An application of a catalog, with what a list shows of it."""

    folder: str
    """Its name in ids."""
    path: str
    """The path of the template's folder in the catalog."""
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
        """The template's orchestration: `swarm`, or empty for Cattle."""
        return "swarm" if self.folder.startswith(SWARM_PREFIX) else ""


@dataclass(frozen=True, slots=True, eq=False)
class OpenCatalog:
    """One commit of a source, as a host serves it."""

    commit: str
    files: Files
    """The catalog's files; reading one may block on disk I/O."""
    templates: tuple[Template, ...]
