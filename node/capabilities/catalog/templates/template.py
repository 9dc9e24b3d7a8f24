"""The data types of a catalog: application templates and their versions (docs/guides/catalog.md).

Every template format is converted to Rancher's: a version is a `docker-compose.yml` and a `rancher-compose.yml`, whose
`.catalog` section lists the questions to ask the user. Launching it creates an ordinary stack from these files, with
the answers as its variables.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from node.compose.project import ComposeFiles

Files = Mapping[str, bytes]
"""File contents of a catalog or template, by relative POSIX path. A lookup may read from disk lazily."""
SWARM_ROOT = "swarm-templates"
"""The catalog's top-level folder for Docker Swarm templates."""
SWARM_PREFIX = "swarm*"
"""Prefix of a Swarm template's id, as in Rancher, since a native template may have the same folder name."""


class TemplateError(Exception):
    """A template cannot be used; the text names the file, and the line if it is known."""


@dataclass(frozen=True, slots=True)
class Version:
    """One launchable version of a template, with its compose files."""

    revision: str
    """The version's id within its template; in Rancher's format, the name of its folder."""
    name: str
    """The display name, such as `1.4.2`."""
    files: ComposeFiles
    readme: str = ""
    """Untrusted Markdown."""
    upgrade_from: str = ""
    """The versions that may be upgraded to this one, as a range such as `>=1.2 <2`; empty for all earlier ones."""
    warnings: tuple[str, ...] = ()
    """Warnings from the conversion, such as features of the original that the compose files lack."""


@dataclass(frozen=True, slots=True)
class Template:
    """The metadata of one application in a catalog, without its compose files."""

    folder: str
    """The template's id within its catalog: its folder's name, prefixed with SWARM_PREFIX for a Swarm template."""
    path: str
    """The path of the template's folder in the catalog."""
    name: str
    description: str = ""
    categories: tuple[str, ...] = ()
    maintainer: str = ""
    license: str = ""
    project_url: str = ""
    icon: str = ""
    """The path of the icon file in the catalog; empty if there is none."""
    versions: tuple[tuple[str, str], ...] = ()
    """The (revision, display name) of each version, oldest first."""
    default_revision: str = ""
    problem: str = ""
    """Why the template cannot be read, in which case it has no versions; otherwise empty."""

    @property
    def base(self) -> str:
        """The orchestrator that the template is for: `swarm`, or empty for Corral's own (Rancher's "Cattle")."""
        return "swarm" if self.folder.startswith(SWARM_PREFIX) else ""


@dataclass(frozen=True, slots=True, eq=False)
class OpenCatalog:
    """A catalog that is open for reading: the files and templates at one commit of its git repository."""

    commit: str
    files: Files
    """The catalog's files; reading one may block on disk I/O."""
    templates: tuple[Template, ...]
