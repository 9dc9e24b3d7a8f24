"""Reads the templates of a catalog, choosing each one's format by its top-level folder.

A catalog is a repository of application templates; `files` has its contents by path.
"""

import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from typing import NamedTuple

from node.capabilities.catalog.templates import dokploy, rancher
from node.capabilities.catalog.templates.template import (
    SWARM_PREFIX,
    SWARM_ROOT,
    Files,
    Template,
    TemplateError,
    Version,
)
from node.compose.document import ComposeError

_PATH = re.compile(r"([^/]+)/(\w[\w.+ -]{0,99})/((?:\w[\w.+-]{0,99}/)*[^/]+)", re.ASCII)
"""The names of the folders become parts of ids."""


class TemplateFormat(NamedTuple):
    """The reader functions of one template format; each template has a folder `ROOT/NAME`."""

    is_wanted: Callable[[str], bool]
    """Returns whether a file is needed, given its path relative to the template's folder."""
    read_template: Callable[[Files, str, Collection[str]], Template]
    """Reads a template's metadata, given the catalog's files, its folder, and the needed paths in that folder.

    Raises TemplateError and ComposeError.
    """
    read_version: Callable[[Files, Template, str], Version]
    """Reads one version of a template, given its revision (version id) as the last argument."""


FORMATS: Mapping[str, TemplateFormat] = {
    rancher.ROOT: TemplateFormat(rancher.is_wanted, rancher.read_template, rancher.read_version),
    SWARM_ROOT: TemplateFormat(rancher.is_wanted, rancher.read_template, rancher.read_version),
    dokploy.ROOT: TemplateFormat(dokploy.is_wanted, dokploy.read_template, dokploy.read_version),
}
"""Template formats by their top-level folder."""


def is_wanted(path: str) -> bool:
    """Whether any template format needs the file at this path of the repository."""
    match = _PATH.fullmatch(path)
    if match is None:
        return path == dokploy.META_FILE
    return match[1] in FORMATS and FORMATS[match[1]].is_wanted(match[3])


def read_catalog(files: Files) -> list[Template]:
    """Return all templates, sorted by folder name. An unreadable template is included, with the error in `problem`."""
    folders: dict[tuple[str, str], list[str]] = {}
    for path in (each for each in files if "/" in each and is_wanted(each)):
        root, folder, name = path.split("/", 2)
        folders.setdefault((root, folder), []).append(name)
    found: dict[str, Template] = {}
    for (root, folder), names in sorted(folders.items()):
        key = SWARM_PREFIX + folder if root == SWARM_ROOT else folder
        try:
            found[key] = replace(FORMATS[root].read_template(files, f"{root}/{folder}", names), folder=key)
        except (TemplateError, ComposeError) as error:
            found.setdefault(key, Template(key, f"{root}/{folder}", folder, problem=str(error)))
    return sorted(found.values(), key=lambda each: (each.folder.lower(), each.folder))


def read_version(files: Files, template: Template, revision: str) -> Version:
    """Return the version of a template whose id is `revision`. Raises TemplateError."""
    if revision not in dict(template.versions):
        raise TemplateError(template.problem or f"{template.folder} has no version {revision[:60]}")
    return FORMATS[template.path.partition("/")[0]].read_version(files, template, revision)
