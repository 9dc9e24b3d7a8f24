"""Reads compose files of all versions into a Project, for both `node compose` and the API.

Sibling modules do the stages: `syntax` parses YAML, `merging` combines files, `entry` parses each service, and `units`
resolves references between services. A stack is a project as deployed in the cluster.
"""

import posixpath
import re
from collections import ChainMap
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace

import msgspec

from node.compose import values
from node.compose.builds import read_builds
from node.compose.document import MAX_VALUES, ComposeError, ParseContext, ReadFile, SourceFile, Value, suggest
from node.compose.entry import ServiceEntry, name_of, read_entry
from node.compose.mending import copy_shared_sidekicks
from node.compose.merging import Merger, Tree
from node.compose.mounts import MountParser
from node.compose.networks import read_networks
from node.compose.pinning import with_settings
from node.compose.project import RANCHER_FILE, SIDEKICKS, Project, service_name, stack_name
from node.compose.references import check_services, mark_references
from node.compose.templated import ProjectFiles
from node.compose.units import UnitResolver
from node.state.rules.configs import MAX_SERVICES
from node.state.rules.domains import is_host_name
from node.state.rules.secret_references import references_in
from node.state.traffic.certificates import encoded_address

SCHEME_VARIABLE = "CORRAL_SCHEME"
"""The variable with the URL scheme that suits a stack's domains."""

_ADDRESS = re.compile(r"(?<![0-9.])[0-9]{1,3}(?:\.[0-9]{1,3}){3}(?![0-9])")


class ComposeFile(msgspec.Struct, frozen=True):
    """The content of a compose file, and the name to show for it in errors and warnings."""

    name: str
    content: bytes


class ComposeInput(msgspec.Struct, frozen=True, kw_only=True):
    """The inputs of `read_project`: files, variables, profiles and limits."""

    files: Sequence[ComposeFile]
    """The compose files, at least one; later files override earlier ones."""
    rancher_file: ComposeFile | None = None
    """The rancher-compose.yml, which adds Rancher's settings such as scale and health checks."""
    name: str | None = None
    """The stack's name; None: COMPOSE_PROJECT_NAME, else the files' `name`, else the folder's name."""
    folder: str = "/"
    """The project's folder, against which relative paths are resolved."""
    read_file: ReadFile | None = None
    """Reads the files that the compose files refer to; None if there is no file access, as in the API."""
    variables: Mapping[str, str] = msgspec.field(default_factory=dict)
    """The interpolation variables of the highest precedence, such as the shell's environment."""
    env_files: Sequence[str] = ()
    """Absolute paths of files with more variables; without any, `.env` in the folder counts if it is there."""
    stack_variables: Callable[[str], Mapping[str, str]] = lambda name: {}
    """Returns the variables stored with the deployed stack of this name; they have the lowest precedence."""
    stack_volumes: Callable[[], Collection[str]] = tuple
    """Returns the named volumes that the deployed stack uses. It is called after `stack_variables`."""
    profiles: Collection[str] = ()
    named: Collection[str] = ()
    """Services that the user named: they and their dependencies are active regardless of profiles."""
    max_values: int = MAX_VALUES
    """Maximum number of YAML values in the project, counting each repetition by an alias or `extends`."""
    max_services: int = MAX_SERVICES


class _TrackedVariables(dict[str, str]):
    """Variables that note which of them a ChainMap has looked up, also if only to see whether they are set."""

    def __init__(self, variables: Mapping[str, str]) -> None:
        super().__init__(variables)
        self.accessed: set[object] = set()

    def __contains__(self, name: object) -> bool:
        self.accessed.add(name)
        return super().__contains__(name)

    def __getitem__(self, name: str) -> str:
        self.accessed.add(name)
        return super().__getitem__(name)


def read_project(given: ComposeInput) -> Project:
    """Parse, merge and validate compose files into a Project.  Raises ComposeError."""
    reading = ParseContext(given.read_file, given.max_values)
    variables = ChainMap(dict(given.variables))

    for path in given.env_files or ([".env"] if given.read_file else []):
        named = Value(path, SourceFile(path, given.folder, variables, reading), (1, 1), is_expanded=True)
        variables.maps.insert(1, named.read_variables(is_required=bool(given.env_files)))
    all_files = (*given.files, given.rancher_file or ComposeFile(RANCHER_FILE, b""))
    files = ProjectFiles(((each.name, each.content) for each in all_files), given.folder, reading)
    # A Go template needs the stack's variables, so it cannot name the stack.
    parsed = [] if files.has_go_template else files.parse(variables)
    chosen = _chosen_name(given, variables, [top for tops in parsed[:-1] for top in tops])
    name = stack_name(posixpath.basename(given.folder) if chosen is None else chosen)
    of_stack = _TrackedVariables(given.stack_variables(name))
    variables.maps += [of_stack, files.defaults()]
    variables["COMPOSE_PROJECT_NAME"] = name
    variables.maps.append({SCHEME_VARIABLE: _default_scheme(variables)})
    *documents, of_rancher = parsed or files.parse(variables)
    reading.references.update(references_in([list(each.values()) for each in variables.maps]))
    merger = Merger(given.folder)
    tree = merger.tree(top for tops in documents for top in tops)
    if not 1 <= len(tree["services"]) <= given.max_services:
        message = f"expected 1 to {given.max_services} services, got {len(tree['services'])}"
        raise ComposeError(given.files[0].name, 1, 1, message)
    profiles = given.profiles or [each.strip() for each in variables.get("COMPOSE_PROFILES", "").split(",")]
    rancher, active = merger.tree(of_rancher), _active(tree["services"], profiles, given.named)
    project = _project(name, tree, rancher, active, reading, in_use=given.stack_volumes())
    project = replace(project, folder=given.folder, is_named_after_folder=chosen is None)
    project = with_settings(project, [top for tops in documents for top in tops])
    return replace(project, from_stack=tuple(sorted(each for each in of_stack if each in of_stack.accessed)))


def _default_scheme(variables: ChainMap[str, str]) -> str:
    """Return `http` if a variable is a domain with a private address in it, for which no client trusts HTTPS."""
    merged = {name: value for each in reversed(variables.maps) for name, value in each.items()}
    addresses = map(encoded_address, filter(is_host_name, merged.values()))
    return "http" if any(each and not each.is_global for each in addresses) else "https"


def _chosen_name(given: ComposeInput, variables: Mapping[str, str], tops: Sequence[Mapping[str, Value]]) -> str | None:
    names = (top["name"].text() for top in reversed(tops) if "name" in top)
    return given.name or variables.get("COMPOSE_PROJECT_NAME") or next(names, None)


def _active(services: Mapping[str, Value], profiles: Collection[str], named: Collection[str]) -> set[str]:
    found = {name for name in services if name in named or service_name(name) in named}
    waiting = list(found)
    while waiting:
        more = _needed_by(services[waiting.pop()].entries()) & services.keys() - found
        found |= more
        waiting += more
    for name, each in services.items():
        own = values.texts(each.entries()["profiles"]) if "profiles" in each.entries() else ()
        if not own or "*" in profiles or any(profile in profiles for profile in own):
            found.add(name)
    return found


def _needed_by(settings: Mapping[str, Value]) -> set[str]:
    """Return the strings in an entry that may be names of services that it requires."""
    keys = settings.keys() & {"links", "volumes_from", "net", "network_mode"}
    found = {word for key in keys for text in values.texts(settings[key]) for word in text.split(":")}
    if "labels" in settings:
        found.update(map(str.strip, values.mapping(settings["labels"]).get(SIDEKICKS, "").split(",")))
    for name, each in (values.pairs(settings["depends_on"]) if "depends_on" in settings else {}).items():
        if "required" not in each.entries() or values.boolean(each.entries()["required"]):
            found.add(name)
    return found


def _project(
    name: str, tree: Tree, rancher: Tree, active: Collection[str], reading: ParseContext, *, in_use: Collection[str]
) -> Project:
    services, mounts = tree["services"], MountParser(name, tree, in_use)
    _check_names(services)
    for section, declared in rancher.items():
        for key, each in declared.items():
            if section != "services":
                each.warn(f"{section} are ignored here: they belong into the compose file")
            elif key not in services or not services[key].content:
                each.warn(f"{key} is ignored: the compose file describes no such service")
    placeholders = [key for key, each in services.items() if not each.content]
    entries = [
        read_entry(each, rancher["services"].get(key), mounts)
        for key, each in services.items()
        if each.content and key in active
    ]
    entries += copy_shared_sidekicks(entries) if reading.is_lenient else []
    mark_references(entries, mounts.secrets, reading)
    _check_addresses(entries)
    builds = read_builds(name, entries, tree["secrets"])
    units = UnitResolver(name, entries, set(placeholders), services.keys() - active)
    names = {key: service_name(key) for key in services} | {
        each.value.key: units.primary[each].name for each in entries
    }
    names |= {service_name(key): primary for key, primary in names.items()}
    found = units.services(read_networks(tree["networks"]))
    check_services(found.values(), entries, reading)
    warnings = tuple(f"{place}: {message}" for message, place in reading.warnings.items())
    return Project(
        name,
        found,
        names,
        tuple(map(service_name, placeholders)),
        mounts.secrets,
        warnings,
        relative_mounts=dict.fromkeys(mounts.relative_mounts, ""),
        builds=builds,
        declares_networks=bool(tree["networks"]),
        own_volumes=frozenset(mounts.own_volumes),
        with_profiles=frozenset(service_name(key) for key, each in services.items() if "profiles" in each.entries()),
        is_legacy=any(each.source.is_legacy for each in services.values()),
    )


def _check_names(services: Mapping[str, Value]) -> None:
    seen: dict[str, str] = {}
    for key, each in services.items():
        if each.source.is_legacy and "image" not in each.entries() and suggest(key, ["services"]):
            inner = [other for other in each.entries().values() if isinstance(other.content, dict)]
            if any("image" in other.entries() for other in inner):
                raise each.key_error(f"unknown key {key!r} in file: did you mean services?")
        other = seen.setdefault(name_of(each).lower(), key)
        if other != key:
            raise each.key_error(f"{other[:80]} and {key[:80]} would have the same name in the stack: rename one")


def _check_addresses(entries: Sequence[ServiceEntry]) -> None:
    """Warn of settings that count on a fixed address."""
    owners = {address: each for each in entries for address in each.addresses}
    for entry in entries if owners else ():
        for key in ("dns", "extra_hosts", "environment", "command"):
            setting = entry.launch.get(key) or ()
            text = " ".join(setting.values() if isinstance(setting, dict) else setting)
            for address in sorted(owners.keys() & _ADDRESS.findall(text)):
                advice = "leave it out" if key == "dns" else f"use the name {owners[address].name}"
                entry.raw.get(key, entry.value).warn(f"{key} has {address}, where nothing will answer: {advice}")
