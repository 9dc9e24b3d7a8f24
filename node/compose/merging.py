"""Makes one tree of several compose files: versions, later files over earlier ones, `extends` and `include`.

Rules: "Merge and override", "extends" and "Include" of the Compose specification.
"""

import posixpath
from collections.abc import Iterable, Mapping
from dataclasses import replace

from node.compose.document import SourceFile, Value, suggest
from node.compose.keys import KEYS, read_keys, required
from node.compose.syntax import MAX_DEPTH, OVERRIDE, RESET, parse_yaml
from node.compose.values import pairs
from node.compose.variables import layered

MAX_FILES = 1000
"""Maximum number of files that one project may open through `include` and `extends`."""
MAX_CHAIN = 128
"""Maximum length of a chain of `include` or `extends`."""
SECTIONS = ("services", "volumes", "networks", "secrets", "configs")
"""The top-level keys of a compose file whose named entries are merged across files."""

_REPLACED = frozenset({"command", "entrypoint", "test"})
_PAIRS = frozenset({"environment", "labels", "sysctls", "depends_on", "networks", "annotations"})
_LISTS = frozenset({"dns", "dns_search", "env_file", "label_file", "tmpfs"})
_NOT_INHERITED = ("links", "volumes_from")
"""Keys that `extends` does not inherit in version 1."""

Tree = dict[str, dict[str, Value]]
"""The merged files, as `tree[section][name]` for each of SECTIONS."""


def top_level(document: Value) -> dict[str, Value]:
    """Return the top-level entries of a compose document.

    In format 1, services are top-level keys. They are moved under `services`, and `document.source.is_legacy` is set.
    """
    if not isinstance(document.content, dict | None):
        raise document.error("expected a mapping with the key services")
    entries = document.entries()
    if is_legacy(entries):
        document.source.is_legacy = True
        services = {name: each for name, each in entries.items() if name != ".catalog"}
        catalog = {name: each for name, each in entries.items() if name == ".catalog"}
        return {"services": replace(document, content=services), **catalog}
    found = read_keys(document, "file")
    if "version" in found and found["version"].text().partition(".")[0] not in ("1", "2", "3"):
        raise found["version"].expected("2 or 3, or no version")
    return found


def is_legacy(entries: Mapping[str, Value]) -> bool:
    """Return whether the top-level `entries` are in compose format 1, which lists services at the top level.

    A key of the later formats, such as `volumes`, rules format 1 out, unless its value looks like a service: a mapping
    with `image`, `build` or `scale`.
    """
    for name in entries.keys() & KEYS["file"].keys() - {".catalog", "catalog"}:
        content = entries[name].content
        if not isinstance(content, dict) or not any(
            isinstance(content[key].content, str) for key in content.keys() & {"image", "build", "scale"}
        ):
            return False
    return bool(entries)


def merge(base: Value | None, over: Value, depth: int = 0) -> Value:
    """Return the result of merging a later file's value `over` onto the earlier value `base`, if there is one.

    `depth` is 0 for an entry of a section, such as a service, 1 for the values of its keys, and so on.
    """
    if base is not None and over.content is None and depth < (1 if over.key in _REPLACED else 2):
        return base
    if depth > MAX_DEPTH:
        raise over.error(f"values are nested deeper than {MAX_DEPTH} levels")
    if base is None or over.tag == OVERRIDE or (depth == 1 and _changes_log_driver(base, over)):
        base = over.holding(None)
    earlier, later = _normalize_pair(base, over, depth)
    if isinstance(later, dict):
        return replace(over, content=_merge_entries(earlier if isinstance(earlier, dict) else {}, later, depth + 1))
    if isinstance(earlier, list) and isinstance(later, list) and over.key not in _REPLACED:
        over.spend(len(earlier))
        return replace(over, content=earlier + later)
    return over


def _changes_log_driver(base: Value, over: Value) -> bool:
    """Whether `over` selects another log driver, to which the earlier options would not apply."""
    if over.key != "logging":
        return False
    one, other = (each.entries().get("driver") for each in (base, over))
    return bool(one and one.content and other and other.content and one.text() != other.text())


def _normalize_pair(base: Value, over: Value, depth: int) -> tuple[object, object]:
    """Return the contents of both values, converted to the same notation if the key allows several."""
    is_text = isinstance(base.content, str) or isinstance(over.content, str)
    if base.content is not None and over.content is not None and depth > 0:
        if over.key == "build" and depth == 1:
            return _long_build(base), _long_build(over)
        if over.key == "args" and depth == 2 and not is_text:
            return pairs(base), pairs(over)
        if over.key in _PAIRS and not is_text and (depth == 1 or over.key == "labels"):
            earlier, later = pairs(base), pairs(over)
            if over.key in ("depends_on", "networks"):
                later = {name: each for name, each in later.items() if each.content or each.tag or name not in earlier}
            return earlier, later
        if over.key in _LISTS and depth == 1:
            return base.items(), over.items()
        if over.key == "extra_hosts" and depth == 1 and type(base.content) is not type(over.content):
            return host_entries(base), host_entries(over)
    return base.content, over.content


def _long_build(value: Value) -> object:
    return {"context": value} if isinstance(value.content, str) else value.content


def host_entries(value: Value) -> list[Value]:
    """Return the entries of an `extra_hosts` value as a list. A mapping is converted to `NAME=ADDRESS` items."""
    if not isinstance(value.content, dict):
        return value.items()
    return [each.holding(f"{name}={each.text()}") for name, given in value.content.items() for each in given.items()]


def _merge_entries(earlier: Mapping[str, Value], later: Mapping[str, Value], depth: int) -> dict[str, Value]:
    found = dict(earlier)
    for name, each in later.items():
        if each.tag == RESET:
            found.pop(name, None)
        elif name in found or isinstance(each.content, dict):
            found[name] = merge(found.get(name), each, depth)
        else:
            found[name] = each
    return found


class Merger:
    """Follows `include` and `extends` for one project, and reads each file once.  Raises ComposeError."""

    def __init__(self, folder: str) -> None:
        """`folder` is the project's folder; file names in messages are relative to it."""
        self._folder = folder
        self._opened = 0
        self._included: dict[tuple[str, ...], Tree] = {}
        self._extended: dict[tuple[str, int], tuple[SourceFile, dict[str, Value]]] = {}

    def tree(self, documents: Iterable[Mapping[str, Value]], chain: tuple[str, ...] = ()) -> Tree:
        """Merge `documents`, as returned by `top_level`, so that later ones override earlier ones.

        `chain` names the files whose `include` led to these documents, in order to detect cycles.
        """
        found: Tree = {section: {} for section in SECTIONS}
        for top in documents:
            for each in top["include"].items() if "include" in top else ():
                _add_included(found, self._include(each, chain), each)
            for section in filter(top.__contains__, SECTIONS):
                own = top[section].entries()
                top[section].spend(len(found[section]))
                if section == "services":
                    own = {name: each for name, each in own.items() if each.is_mapping()}
                    visible = found[section] | own
                    own = {name: self._extend(each, visible, ()) for name, each in own.items()}
                found[section] = _merge_entries({} if top[section].tag in (RESET, OVERRIDE) else found[section], own, 0)
        return found

    def _open(self, path: Value, folder: str, variables: Mapping[str, str]) -> list[dict[str, Value]]:
        self._opened += 1
        if self._opened > MAX_FILES:
            raise path.error(f"a project has at most {MAX_FILES} files")
        source = SourceFile(self._name(path), folder, variables, path.source.reading)
        return [top_level(each) for each in parse_yaml(path.read(), source)]

    def _name(self, path: Value) -> str:
        return path.path().removeprefix(f"{self._folder}/")

    def _include(self, value: Value, chain: tuple[str, ...]) -> Tree:
        settings = read_keys(value, "include") if isinstance(value.content, dict) else {"path": value}
        paths = required(value, settings, "path").items()
        if not paths:
            raise value.expected("the path of a compose file")
        chain = _extend_chain(chain, self._name(paths[0]), value, "files include")
        folder = (
            settings["project_directory"].path()
            if "project_directory" in settings
            else posixpath.dirname(paths[0].path())
        )
        env_files = settings["env_file"].items() if "env_file" in settings else [value.holding(f"{folder}/.env")]
        key = (folder, *(each.path() for each in (*paths, *env_files)))
        if key not in self._included:
            defaults = [each.read_variables(is_required="env_file" in settings) for each in reversed(env_files)]
            variables = layered(value.source.variables, *defaults)
            self._included[key] = self.tree(
                [top for each in paths for top in self._open(each, folder, variables)], chain
            )
        return self._included[key]

    def _extend(self, service: Value, neighbours: Mapping[str, Value], chain: tuple[str, ...]) -> Value:
        own = service.entries()
        value = own.get("extends")
        if value is None or value.content is None:
            return service
        chain = _extend_chain(chain, f"{service.key} of {service.source.name}", value, "services extend")
        settings = read_keys(value, "service.extends") if isinstance(value.content, dict) else {"service": value}
        name = required(value, settings, "service")
        if "file" in settings:
            neighbours = self._services_of(settings["file"])
        if name.text() not in neighbours:
            raise name.error(f"there is no service {name.text()[:60]} to extend{suggest(name.text(), neighbours)}")
        value.spend(neighbours[name.text()].weight)
        base = self._extend(neighbours[name.text()], neighbours, chain)
        if service.source.is_legacy:
            base = replace(
                base, content={key: each for key, each in base.entries().items() if key not in _NOT_INHERITED}
            )
        merged = merge(base, replace(service, content={key: own[key] for key in own if key != "extends"}, tag=None))
        return replace(merged, tag=service.tag, weight=base.weight + service.weight)

    def _services_of(self, path: Value) -> dict[str, Value]:
        # The source is kept, so that the id of its variables stays unique.
        key = (path.path(), id(path.source.variables))
        if key not in self._extended:
            tops = self._open(path, posixpath.dirname(path.path()), path.source.variables)
            sections = (top["services"].entries() for top in tops if "services" in top)
            self._extended[key] = path.source, {name: each for section in sections for name, each in section.items()}
        return self._extended[key][1]


def _extend_chain(chain: tuple[str, ...], name: str, value: Value, what: str) -> tuple[str, ...]:
    if name in chain:
        raise value.error(f"{what} each other in a cycle: {' → '.join((*chain[chain.index(name) :], name))}")
    if len(chain) >= MAX_CHAIN:
        raise value.error(f"more than {MAX_CHAIN} {what} one another in a row")
    return (*chain, name)


def _add_included(tree: Tree, included: Tree, where: Value) -> None:
    """Two files may declare the same network or volume, but not the same service."""
    for section, entries in included.items():
        where.spend(len(entries))
        for name, each in entries.items():
            other = tree[section].setdefault(name, each)
            if other is not each and section == "services":
                raise each.key_error(f"service {name} is in {other.source.name}, too: rename one of them")
            if other is not each:
                tree[section][name] = merge(other, each)
