"""Reads application templates in Rancher's layout: `templates/NAME/config.yml`, and a subfolder per version.

The subfolder's name is the version's *revision*. The parameter `files` has the whole catalog's contents by path.
"""

import posixpath
import re
from collections.abc import Collection, Iterable, Mapping

from node.capabilities.catalog.templates.template import Files, Template, TemplateError, Version
from node.capabilities.catalog.templates.versions import version_key
from node.compose.document import ComposeError, Value, decode
from node.compose.project import ComposeFiles
from node.compose.questions import find_catalog, read_mapping, text_of

ROOT = "templates"
"""The top-level folder of the templates.

`swarm-templates` has the same layout. Other folders, such as `kubernetes-templates`, hold other kinds of files.
"""
CONFIGS = ("config.yml", "template.yml")
"""The accepted names of a template's metadata file, in order of preference."""
DOCKER_FILES = ("docker-compose.yml.tpl", "docker-compose.yml", "compose.yml.tpl", "compose.yml")
RANCHER_FILES = ("rancher-compose.yml.tpl", "rancher-compose.yml")
MAX_VERSIONS = 200
"""Maximum number of versions per template; the newest are kept."""

_DESCRIPTION = "template-version.yml"
"""What Rancher 1.6 also takes in the place of `.catalog`."""
_ICON = re.compile(r"(?:catalogicon|icon)[^/]*\.(?:svg|png|jpe?g|gif|webp)", re.IGNORECASE)
_READMES = tuple(f"{each}.md" for each in ("README", "readme", "Readme"))


def is_wanted(name: str) -> bool:
    """Whether this module needs the file `name`, a path relative to a template's folder."""
    folder, file = posixpath.split(name)
    if not folder:
        return file in (*CONFIGS, *_READMES) or bool(_ICON.fullmatch(file))
    return "/" not in folder and file in (*DOCKER_FILES, *RANCHER_FILES, *_READMES, _DESCRIPTION)


def find_file(files: Files, folder: str, names: Iterable[str]) -> str:
    """Return the path of the first of `names` that exists in `folder`, or "" if none does."""
    return next((path for name in names if (path := f"{folder}/{name}") in files), "")


def read_template(files: Files, path: str, names: Collection[str]) -> Template:
    """Read the metadata and the list of versions of the template in the folder `path`.

    `names` are the paths of its files, relative to that folder. Raises TemplateError and ComposeError.
    """
    config = find_file(files, path, CONFIGS)
    if not config:
        raise TemplateError(f"{path}/{CONFIGS[0]} is missing: it has the name and the description")
    metadata, folder = read_mapping(files[config], config), posixpath.basename(path)
    revisions = {posixpath.dirname(each) for each in names if posixpath.basename(each) in DOCKER_FILES}
    newest = sorted(revisions, key=lambda each: (version_key(each), each))[-MAX_VERSIONS:]
    if not newest:
        raise TemplateError(f"{path} has no version: expected a folder such as 0 with a {DOCKER_FILES[1]}")
    versions = tuple((each, _version_name(files, path, each)) for each in newest)
    wanted = text_of(metadata, "default_version") or text_of(metadata, "version")
    return Template(
        folder=folder,
        path=path,
        name=text_of(metadata, "name") or folder,
        description=text_of(metadata, "description").strip(),
        categories=_categories(metadata),
        maintainer=text_of(metadata, "maintainer"),
        license=text_of(metadata, "license"),
        project_url=text_of(metadata, "projectURL") or text_of(metadata, "project_url"),
        icon=min((f"{path}/{each}" for each in names if _ICON.fullmatch(each)), default=""),
        versions=versions,
        default_revision=next((revision for revision, name in reversed(versions) if name == wanted), newest[-1]),
    )


def _categories(metadata: Mapping[str, Value]) -> tuple[str, ...]:
    given = (metadata[key] for key in ("category", "categories") if key in metadata)
    listed = (one for each in given for one in (each.content if isinstance(each.content, list) else [each]))
    return tuple(dict.fromkeys(filter(None, (text_of({"": each}, "").strip() for each in listed))))


def _version_name(files: Files, path: str, revision: str) -> str:
    """Return a version's name, or its revision if it is broken; the error is reported when it is opened."""
    try:
        return text_of(find_catalog(_compose_files(files, f"{path}/{revision}")) or {}, "version") or revision
    except ComposeError, TemplateError:
        return revision


def _compose_files(files: Files, folder: str) -> ComposeFiles:
    paths = (find_file(files, folder, each) for each in (DOCKER_FILES, RANCHER_FILES, [_DESCRIPTION]))
    docker, rancher, description = (decode(files[each], posixpath.basename(each)) if each else "" for each in paths)
    if description:
        lines = (f"  {line}\n" for line in description.split("\n") if line.strip() != "---")
        rancher += "\n.catalog:\n" + "".join(lines)
    return ComposeFiles(docker, rancher)


def read_version(files: Files, template: Template, revision: str) -> Version:
    """Read the compose files and the README of one version. Raises TemplateError.

    If the files lack a `.catalog` section (the version's metadata and questions), an empty one is added.
    """
    folder = f"{template.path}/{revision}"
    try:
        texts = _compose_files(files, folder)
        metadata = find_catalog(texts)
    except ComposeError as error:
        raise TemplateError(f"{folder}/{error}") from None
    readme = find_file(files, folder, _READMES) or find_file(files, template.path, _READMES)
    return Version(
        revision=revision,
        name=text_of(metadata or {}, "version") or revision,
        files=texts if metadata is not None else ComposeFiles(texts.docker, f"{texts.rancher}\n.catalog: {{}}\n"),
        readme=files[readme].decode(errors="replace") if readme else "",
        upgrade_from=text_of(metadata or {}, "upgrade_from").strip(),
    )
