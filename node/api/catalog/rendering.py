"""Renders the templates of a catalog source (a git repository) as JSON.  Code that reads files runs in a thread.

List rows are encoded once per commit.  Their URLs begin with a placeholder, which `with_base` replaces, because the
address depends on the request.  Templates are untrusted, so the text that lists show is kept short and printable.

A revision is the id of one version of a template; the version also has a display name, such as `1.2.0`.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from random import SystemRandom
from typing import Any
from urllib.parse import quote

import msgspec

from node.capabilities.catalog.templates.generating import generated_defaults, signing_variable
from node.capabilities.catalog.templates.reading import read_version
from node.capabilities.catalog.templates.template import SWARM_PREFIX, Files, Template, TemplateError
from node.capabilities.catalog.templates.versions import has_same_major, is_in_range
from node.compose.document import ComposeError
from node.compose.project import DOCKER_FILE, RANCHER_FILE, ComposeFiles
from node.compose.questions import Question, find_catalog, read_questions, text_of

Json = dict[str, Any]

SCHEME = "catalog://"
"""The prefix of the `externalId` that ties a stack to the template version that it was made from."""
ROOT = "\0/v1-catalog"
"""The start of every rendered URL; the NUL is the placeholder for the node's address."""
MAX_NAME_CHARS = 200
MAX_TEXT_CHARS = 1000
MAX_CATEGORIES = 10

_UNPRINTABLE = re.compile(r"[\s\x00-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]+")
_NUMBERS = re.compile(r"[0-9]{1,6} [0-9]{1,6}")
_WEB_URL = re.compile(r"https?://[!#-;=?-~]{1,500}", re.IGNORECASE)


def with_base(text: bytes, base: str) -> bytes:
    """Replace the URL placeholder in the encoded JSON `text` by `base`, such as `http://h1:8080`."""
    return text.replace(msgspec.json.encode(ROOT)[:-1], f'"{base}{ROOT[1:]}'.encode())


def one_line(text: str, max_chars: int = MAX_NAME_CHARS) -> str:
    """Return untrusted text as one short line that is safe to print on a terminal."""
    return _UNPRINTABLE.sub(" ", text[:max_chars]).strip()


def _url(identity: str) -> str:
    return f"{ROOT}/templates/{quote(identity, safe=':*')}"


@dataclass(frozen=True, slots=True)
class ListedTemplate:
    """A template with its encoded list row (`text`) and its search terms."""

    template: Template
    text: msgspec.Raw
    categories: tuple[str, ...]
    """The template's categories, in lower case."""
    names: str
    """The template's folder and display name, in lower case; search hits in here rank higher."""
    words: str
    """All searchable text, in lower case: names, categories and description."""


class RenderedCatalog:
    """The templates of one commit of a catalog source, rendered as API resources."""

    def __init__(self, source: str, files: Files, templates: Sequence[Template]) -> None:
        self.source, self.files = source, files
        self.listed = {each.folder: self._list(each) for each in templates}
        """The templates by their folder names."""
        self._ranges: dict[tuple[str, str], str | None] = {}
        """The `upgrade_from` by folder and revision; None for a version that cannot be read."""

    def _list(self, template: Template) -> ListedTemplate:
        row = self.render_template(template)
        names, categories = f"{template.folder} {row['name']}".lower(), tuple(map(str.lower, row["categories"]))
        words = " ".join((names, *categories, row["description"].lower()))
        return ListedTemplate(template, msgspec.Raw(msgspec.json.encode(row)), categories, names, words)

    def _versions(self, template: Template) -> dict[str, Json]:
        """Return the versions by their revisions.  Their names are keys of links, so they are made unique."""
        found, taken = {}, set()
        for revision, given in template.versions:
            name = f"{one_line(given)} ({revision})" if one_line(given) in taken else one_line(given)
            taken.add(name)
            found[revision] = {"id": f"{self.source}:{template.folder}:{revision}", "version": name}
        return found

    def render_template(self, template: Template) -> Json:
        """Return the resource `template`."""
        identity, versions = f"{self.source}:{template.folder}", self._versions(template)
        default = versions.get(template.default_revision, {})
        categories = [one_line(each) for each in template.categories[:MAX_CATEGORIES]]
        project = template.project_url if _WEB_URL.fullmatch(template.project_url) else ""
        links = {"self": _url(identity), "icon": template.icon and f"{_url(identity)}?image", "project": project}
        return {
            "id": identity,
            "type": "template",
            "links": {name: url for name, url in links.items() if url},
            "actions": {},
            "catalogId": self.source,
            "categories": categories,
            "category": next(iter(categories), ""),
            "defaultTemplateVersionId": default.get("id", ""),
            "defaultVersion": default.get("version", ""),
            "description": one_line(template.description, MAX_TEXT_CHARS),
            "folderName": template.folder.removeprefix(SWARM_PREFIX),
            "license": one_line(template.license),
            "maintainer": one_line(template.maintainer),
            "name": one_line(template.name),
            "path": f"{self.source}/{template.folder}",
            "problem": one_line(template.problem, MAX_TEXT_CHARS),
            "projectURL": project,
            "templateBase": template.base,
            "versionLinks": _links(list(versions.values())),
            "versions": list(versions.values()),
        }

    def render_version(self, template: Template, revision: str, stack: str, now: float, suffix: str) -> Json:
        """Return the API resource `templateVersion` for the version `revision` of `template`.

        Generated default answers, such as passwords, are made anew on each call.  They may depend on `stack`, the name
        of the stack to create, and on `now`, in epoch seconds.  If `stack` is empty, the template's folder name is
        used.  Generated domains end with `suffix`.

        Raises TemplateError or ComposeError if the version's files are invalid.
        """
        version, row = read_version(self.files, template, revision), self.render_template(template)
        own, later = self._versions(template)[revision], self.upgrades(template, revision, version.name)
        questions = read_questions(version.files)
        generated = generated_defaults(questions, stack or row["folderName"], now, SystemRandom(), suffix)
        readme = {"readme": f"{_url(own['id'])}?readme"} if version.readme else {}
        return {
            **row,
            **own,
            "type": "templateVersion",
            "links": {**row["links"], "self": _url(own["id"]), "template": _url(row["id"]), **readme},
            "externalId": SCHEME + own["id"],
            "files": {DOCKER_FILE: version.files.docker, RANCHER_FILE: version.files.rancher},
            "questions": [_question(each, generated.get(each.variable)) for each in questions],
            "templateId": row["id"],
            "upgradeFrom": one_line(version.upgrade_from),
            "upgradeVersionLinks": _links(later),
            "warnings": [one_line(each, MAX_TEXT_CHARS) for each in version.warnings],
        }

    def render_upgrades(self, template: Template, revision: str, stack_files: ComposeFiles) -> Json:
        """Return the current version and the possible upgrades of a stack that was made from `revision`.

        In the result, `upgrades` lists the newer versions with the same major version, and `majorUpgrades` all other
        newer versions.  Clients never choose a major upgrade automatically, because data may not survive it.  If the
        source no longer has `revision`, the current version's name is read from `stack_files`, the stack's compose
        files.
        """
        name = dict(template.versions).get(revision) or _version_in(stack_files)
        later = self.upgrades(template, revision, name)
        minor = [each for each in later if name and has_same_major(name, each["version"])]
        return {
            "templateId": f"{self.source}:{template.folder}",
            "version": self._versions(template).get(revision, {}).get("version"),
            "upgrades": minor,
            "majorUpgrades": [each for each in later if each not in minor],
        }

    def upgrades(self, template: Template, revision: str, name: str) -> list[Json]:
        """Return the versions to which `revision`, whose display name is `name`, may be upgraded, oldest first.

        `revision` itself need not exist in the source any more.
        """
        names, versions = dict(template.versions), self._versions(template)
        if revision in names:
            later = list(names)[list(names).index(revision) + 1 :]
        else:  # Numbers have an order; the digests that are Dokploy's revisions have none.
            later = [one for one in names if not _NUMBERS.fullmatch(f"{one} {revision}") or int(one) > int(revision)]
        ranges = ((each, self._range(template, each)) for each in later)
        return [versions[each] for each, wanted in ranges if wanted is not None and is_in_range(name, wanted)]

    def _range(self, template: Template, revision: str) -> str | None:
        if (key := (template.folder, revision)) not in self._ranges:
            try:
                self._ranges[key] = read_version(self.files, template, revision).upgrade_from[:MAX_TEXT_CHARS]
            except TemplateError:
                self._ranges[key] = None
        return self._ranges[key]


@lru_cache(maxsize=64)
def _version_in(files: ComposeFiles) -> str:
    """Return the name of the version that the `.catalog` of these files has, or an empty text."""
    try:
        return one_line(text_of(find_catalog(files) or {}, "version"))
    except ComposeError:
        return ""


def _links(versions: Sequence[Json]) -> dict[str, str]:
    return {each["version"]: _url(each["id"]) for each in versions}


def _question(question: Question, generated: str | None) -> Json:
    same = ("variable", "label", "description", "type", "required", "options", "min", "max")
    return {
        **{name: getattr(question, name) for name in same},
        "default": question.default if generated is None else generated,
        "generated": generated is not None,
        "invalidChars": question.invalid_chars,
        "maxLength": question.max_length,
        "minLength": question.min_length,
        "signedWith": signing_variable(question),
        "validChars": question.valid_chars,
    }
