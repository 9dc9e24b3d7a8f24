"""Converts the application templates of Dokploy, another PaaS, to Rancher's catalog format.

See docs/reference/templates.md.

A template is `blueprints/NAME/` with a compose file, and a `template.toml` that has variables, domains and files. The
parameter `files` has the whole repository's contents by path. Pure.
"""

import hashlib
import posixpath
import re
import tomllib
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache, partial
from typing import Any

import msgspec

from node.capabilities.catalog.templates.dokploy_variables import Variables, as_text, names_in
from node.capabilities.catalog.templates.template import Files, Template, TemplateError, Version
from node.compose.beside import FILE_NAME
from node.compose.document import ComposeError, ParseContext, SourceFile, Value, decode
from node.compose.project import DOCKER_FILE, ComposeFiles
from node.compose.read import SCHEME_VARIABLE
from node.compose.syntax import parse_yaml, render_yaml
from node.state.traffic.domains import parse_domain

ROOT = "blueprints"
TOML_FILE, META_FILE = "template.toml", "meta.json"
MAX_VALUES = 20_000
"""Maximum number of YAML values in a template's compose file."""
MAX_TOML_BYTES = 256 << 10
MAX_MOUNTS = 200

_LOGO = re.compile(r"[^/]+\.(?:svg|png|jpe?g|webp|gif)", re.IGNORECASE)
_DEEP_KEY = re.compile(r"""(?:\.[ \t]*+(?:[\w-]++|"(?:[^"\\\n]|\\.)*+"|'[^'\n]*+')[ \t]*+){32}""")
"""The memory that tomllib takes for a dotted key grows with the square of its parts."""
_STRING_OR_COMMENT = re.compile(
    r'(?s)"{3}(?:[^"\\]|\\.|"(?!""))*+"{0,5}|"(?:[^"\\\n]|\\.)*+"?'
    r"|'{3}(?:[^']|'(?!''))*+'{0,5}|'[^'\n]*+'?|#[^\n]*+"
)
_BACKSLASH = re.compile(r'(\\(?:[btnfr"\\]|u[0-9A-Fa-f]{4}|U[0-9A-Fa-f]{8}|[ \t]*+\r?\n))|\\')
"""Matches a valid TOML escape sequence as group 1, or else a single backslash."""
_GUARD = re.compile(r"(?i)traefik\.http\.middlewares\.[^.]+\.(?:(?:basic|digest|forward)auth|ip(?:allow|white)list)\.")
"""The start of a label with which Traefik keeps visitors out."""
_NETWORK = "dokploy-network"
_DATABASE_PORTS = frozenset(map(str, (1433, 2379, 3306, 5432, 5984, 6379, 7687, 8123, 9042, 9200, 11211, 26257, 27017)))
_JOB_NAME = re.compile(r"(?:^|[-_])(?:init|setup|bootstrap|seed|migrat[a-z]*|create[a-z]*|configurator)(?:$|[-_])")
_OWN_URL = re.compile(r"""([=:,][ "'\\\[]{0,4})http://([\w.-]*+\$\{(\w+)(?::?[-?][^{}]*+)?\})(?::80\b|(?![:\w.]))""")
"""Matches an `http://` URL with a variable host as a setting's value.

Elsewhere, as in web server configurations, such a URL says where to listen.
"""
_PLAIN_URL = re.compile(r"""[=:,][ "'\\\[]{0,4}(?:http|ws)://[\w.-]*+<domain>(?::80\b|(?![:\w.]))""")
"""Matches an unencrypted URL of a domain as a setting's value, in the result of `Variables.preview`."""
_SEALED_KEYS = frozenset({"environment", "command", "entrypoint", "healthcheck", "labels"})
"""The service keys whose values may contain a sealed password."""

Json = dict[str, Any]


class _Meta(msgspec.Struct):
    id: str = ""
    name: str = ""
    version: str | float = ""
    description: str = ""
    logo: str = ""
    links: dict[str, str | None] = {}
    tags: list[str] = []


def is_wanted(name: str) -> bool:
    """Whether a file in a template's folder is needed: the compose file, TOML_FILE, META_FILE or a logo."""
    return name in (DOCKER_FILE, TOML_FILE, META_FILE) or _LOGO.fullmatch(name) is not None


@lru_cache(maxsize=1)
def _listed(content: bytes) -> dict[str, _Meta]:
    """Return the entries of the meta.json at the top, which older repositories have for all their templates."""
    found = {}
    with suppress(ValueError, RecursionError):
        for raw in msgspec.json.decode(content, type=list[msgspec.Raw]):
            with suppress(ValueError):
                meta = msgspec.json.decode(raw, type=_Meta)
                found[meta.id] = meta
    return found


def read_template(files: Files, path: str, names: Collection[str]) -> Template:
    """Read the metadata of the template in the folder `path`, which has the files `names`. Raises TemplateError."""
    folder = posixpath.basename(path)
    if missing := {DOCKER_FILE, TOML_FILE} - {*names}:
        raise TemplateError(f"{min(missing)} is missing")
    try:
        if META_FILE in names:
            meta = msgspec.json.decode(files[f"{path}/{META_FILE}"], type=_Meta)
        else:
            meta = _listed(files.get(META_FILE, b"")).get(folder, _Meta())
    except (ValueError, RecursionError) as error:
        raise TemplateError(f"{META_FILE}: {error}") from None
    # Dokploy keeps no history.  A digest of what is converted changes with the template, and not with our release.
    digests = (hashlib.sha256(files[f"{path}/{name}"]).digest() for name in (DOCKER_FILE, TOML_FILE))
    # The letter keeps it from being ordered as a number.
    revision = "r" + hashlib.sha256(b"".join(digests)).hexdigest()[:10]
    return Template(
        folder=folder,
        path=path,
        name=meta.name or folder,
        description=meta.description,
        categories=tuple(meta.tags),
        project_url=meta.links.get("website") or meta.links.get("github") or "",
        icon=f"{path}/{meta.logo}" if meta.logo in names and _LOGO.fullmatch(meta.logo) else "",
        versions=((revision, str(meta.version) or "latest"),),
        default_revision=revision,
    )


def read_version(files: Files, template: Template, revision: str) -> Version:
    """Convert a template to compose files that can be launched. Raises TemplateError.

    A Dokploy template has a single version, so `revision` must be `template.default_revision`.
    """
    name = dict(template.versions)[revision]
    try:
        toml = _read_toml(files[f"{template.path}/{TOML_FILE}"])
        conversion = _Conversion(toml)
        source = SourceFile(DOCKER_FILE, "/", {}, ParseContext(None, MAX_VALUES))
        docker = conversion.convert(parse_yaml(files[f"{template.path}/{DOCKER_FILE}"], source)[0])
        catalog = {"name": template.name, "version": name, "questions": conversion.questions(docker)}
        texts = ComposeFiles(docker, render_yaml({".catalog": catalog}))
    except ComposeError as error:
        raise TemplateError(str(error)) from None
    except (ValueError, TypeError, AttributeError, LookupError, OverflowError, RecursionError) as error:
        # Both files are untrusted, and any value may have any type.
        raise TemplateError(f"{TOML_FILE} or {DOCKER_FILE} has a value of an unexpected form: {error}") from None
    return Version(revision, name, texts, template.description, warnings=tuple(conversion.warnings))


def _read_toml(content: bytes) -> Json:
    if len(content) > MAX_TOML_BYTES:
        raise TemplateError(f"{TOML_FILE} has more than {MAX_TOML_BYTES >> 10} KiB")
    text = decode(content, TOML_FILE)
    if _DEEP_KEY.search(text):
        raise TemplateError(f"{TOML_FILE}: expected at most 32 words that are joined by dots")
    with suppress(tomllib.TOMLDecodeError):
        return tomllib.loads(text)
    text = _STRING_OR_COMMENT.sub(_keep_unknown_escapes, text)
    try:
        # Dokploy's parser lets `[[config.mounts]]` follow `mounts = []`.
        return tomllib.loads(re.sub(r"(?m)^[ \t]*+(?:mounts|domains|env) *= *(?:\[ *\]|\{ *\})", "", text))
    except tomllib.TOMLDecodeError as error:
        raise TemplateError(f"{TOML_FILE}: {error}") from None


def _keep_unknown_escapes(token: re.Match[str]) -> str:
    """Escape the backslashes of a TOML basic string that begin no escape sequence; Dokploy's parser keeps them."""
    return _BACKSLASH.sub(lambda each: each[1] or r"\\", token[0]) if token[0].startswith('"') else token[0]


class _Conversion:
    """Rewrites a template's compose file to be self-contained, without the files and variables that Dokploy adds."""

    def __init__(self, toml: Json) -> None:
        config = toml.get("config", {})
        self.warnings: dict[str, None] = {}
        self._variables = Variables(toml.get("variables", {}))
        self._domains = self._read_domains(config.get("domains", []))
        self._variables.read_env(config.get("env", []))
        self._files = dict(self._read_files(config.get("mounts", [])))
        self._top: Json = {}

    def _read_domains(self, entries: list[Json]) -> dict[str, list[str]]:
        found: dict[str, list[str]] = {}
        names: dict[str, str] = {}
        routes: set[tuple[str, str]] = set()
        for each in filter(lambda each: each.get("serviceName"), entries):
            route = host, path = as_text(each.get("host", "")), as_text(each.get("path", "")).rstrip("/")
            # Dokploy makes a new name for each `${domain}`, and for each entry without a host.
            name = self._variables.domain("") if route in routes else names.get(host) or self._variables.domain(host)
            names.setdefault(host, name)
            routes.add(route)
            port = self._variables.fill(as_text(each.get("port", 80)), "port")
            domain = self._variables.for_compose(f"{name}:{port}{path}")
            try:
                parse_domain(self._variables.proposed(domain))
                found.setdefault(each["serviceName"], []).append(domain)
            except ValueError as error:
                self._warn(f"the domain {host} of {each['serviceName']} is left out: {error}")
        return found

    def _read_files(self, mounts: list[Json]) -> Iterator[tuple[str, str]]:
        if len(mounts) > MAX_MOUNTS:
            raise TemplateError(f"{TOML_FILE}: expected at most {MAX_MOUNTS} mounts")
        for each in mounts:
            if each.get("filePath"):
                path = self._variables.with_defaults(self._variables.fill(as_text(each["filePath"]), "path"))
                content = self._variables.fill(as_text(each.get("content", "")), posixpath.basename(path))
                yield posixpath.normpath(f"/{path}").lstrip("/"), content
            elif any(each.values()):
                self._warn("an entry of config.mounts is left out: it has no filePath")

    def _warn(self, message: str) -> None:
        self.warnings[message[:300]] = None

    def convert(self, document: Value) -> str:
        """Return the new compose file."""
        sections = {key: each for key, each in document.entries().items() if not re.match("x-|version$|name$", key)}
        top = self._top = {key: self._plain(each) for key, each in sections.items()}
        for section in ("volumes", "networks", "configs", "secrets"):
            top[section] = top.get(section) or {}
        top["networks"].pop(_NETWORK, None)
        for section in ("volumes", "networks"):
            top[section] = {key: self._without_name(key, each or {}) for key, each in top[section].items()}
        for each in (*top["configs"].values(), *top["secrets"].values()):
            if (path := self._dokploy_path(each.get("file", ""))) in self._files:
                each["content"] = self._variables.for_compose(self._files[path])
                del each["file"]
            elif "environment" in each:
                each["content"] = self._variables.rewrite(f"${{{each.pop('environment')}}}")
        for name, service in top["services"].items():
            # A sidekick has no domains: they belong to the service whose network it shares.
            if name in self._domains and (mode := service.get("network_mode") or "").startswith("service:"):
                self._domains.setdefault(mode.removeprefix("service:"), []).extend(self._domains.pop(name))
        for name, service in top["services"].items():
            self._convert_service(name, service)
        for name in sorted(self._domains.keys() - top["services"].keys()):
            self._warn(f"the template has a domain for {name}, but no such service")
        return self._render_with_scheme()

    def _render_with_scheme(self) -> str:
        """Render the file with one scheme for domains and `http://` addresses, since browsers block mixed content."""
        scheme, original = f"${{{SCHEME_VARIABLE}}}", self._render()
        rewritten = _OWN_URL.sub(partial(self._with_scheme, scheme), original)
        if _PLAIN_URL.search(self._variables.preview(rewritten)):
            scheme = "http"
            self._warn("its domains also serve unencrypted HTTP, since the application is told http:// or ws://")
        elif rewritten == original:
            return original
        for name in self._domains.keys() & self._top["services"].keys():
            self._top["services"][name]["x-corral"]["domains"] = [f"{scheme}://{each}" for each in self._domains[name]]
        return self._render() if scheme == "http" else _OWN_URL.sub(partial(self._with_scheme, scheme), self._render())

    def _render(self) -> str:
        return render_yaml({key: each for key, each in self._top.items() if each})

    def _without_name(self, name: str, settings: Json) -> Json:
        """Return a volume or network without its own name, by which all stacks from the template would share it."""
        if settings.get("external"):
            self._warn(f"the volume or network {name} is not external: the stack gets its own")
        return {key: each for key, each in settings.items() if key not in ("name", "external")}

    def _with_scheme(self, scheme: str, url: re.Match[str]) -> str:
        is_domain = self._variables.questions.get(url[3], {}).get("type") == "domain"
        return f"{url[1]}{scheme}://{url[2]}" if is_domain else url[0]

    def _plain(self, value: Value) -> Any:
        match value.content:
            case dict() as entries:
                return {key: self._plain(each) for key, each in entries.items()}
            case list() as items:
                return [self._plain(each) for each in items]
            case str() as text if value.is_plain and re.fullmatch("0|[1-9][0-9]{0,15}", text):
                return int(text)
            case str() as text if value.is_plain and text in ("true", "True", "TRUE", "false", "False", "FALSE"):
                return text.lower() == "true"
            case str() as text:
                return self._variables.rewrite(text)
        return None

    def _convert_service(self, name: str, service: Json) -> None:
        service["environment"] = self._environment(service)
        service["ports"] = [each for each in service.get("ports") or () if self._is_published(name, each)]
        service["volumes"] = [new for each in service.get("volumes") or () for new in self._mount(service, each)]
        service["networks"] = _pairs(service.get("networks"))
        if _NETWORK in service["networks"]:
            service["networks"].setdefault("default", service["networks"].pop(_NETWORK))
        if name in self._domains:
            self._publish(name, service)
        elif _JOB_NAME.search(name) and not service.keys() & {"restart", "deploy", "healthcheck"}:
            # Corral restarts an exited container by default.
            service["restart"] = "on-failure"
        for key in ("environment", "ports", "volumes", "networks", "labels"):
            if not service.get(key):
                service.pop(key, None)

    def _publish(self, name: str, service: Json) -> None:
        """Put the template's domains in the place of Traefik's labels, unless those keep visitors out."""
        keys = list[str]()
        for holder in (service, service.get("deploy") or {}):
            if labels := _pairs(holder.get("labels")):
                keys += labels
                holder["labels"] = {key: each for key, each in labels.items() if not key.startswith("traefik.")}
        if any(map(_GUARD.match, keys)):
            del self._domains[name]
            self._warn(f"{name} is not published, since Traefik guards it: use `node domain add` with a login")
            return
        service["x-corral"] = {"domains": self._domains[name]}
        if any(key.startswith("traefik.") and ".middlewares" in key for key in keys):
            self._warn(f"{name} is published without its middlewares for Traefik: see whether it needs a login")

    def _environment(self, service: Json) -> Json:
        """Return the variables of a service, with those of its `env_file`."""
        found: Json = {}
        env, listed = self._variables.env, service.pop("env_file", None) or []
        for each in listed if isinstance(listed, list) else [listed]:
            env_file = each["path"] if isinstance(each, dict) else each
            if (path := self._dokploy_path(env_file)) in self._files and env_file.startswith("../"):
                found |= self._variables.read_file(self._files[path])
            elif posixpath.basename(env_file) == ".env":
                found |= {key: self._variables.for_compose(env[key]) for key in self._variables.written}
            else:
                self._warn(f"the template lacks its env_file {env_file}")
        for key, value in _pairs(service.get("environment")).items():
            if value is not None or key in env:
                found[key] = self._variables.for_compose(env[key]) if value is None else value
        return found

    def _is_published(self, service: str, port: object) -> bool:
        """Whether a port stays.  One without a public side would be open to the world on a random port."""
        text = f"{port.get('published', '')}:{port['target']}" if isinstance(port, dict) else str(port)
        *_, public, private = "", *self._variables.proposed(text).partition("/")[0].split(":")
        if public in ("80", "443"):
            self._warn(f"{service} does not publish port {public}: the balancer for domains has it")
        elif public and private in _DATABASE_PORTS:
            self._warn(f"{service} does not publish port {public}: a database is only for other services")
        elif public not in ("", "0"):
            return True
        elif not any(f":{private}/" in f"{each}/" for each in self._domains.get(service, ())):
            self._warn(f"{service} does not publish port {private}: it would be open to the world on a random port")
        return False

    def _dokploy_path(self, source: str) -> str | None:
        """Return a relative path as it is called among Dokploy's files; None for other paths and for volumes."""
        path = self._variables.proposed(source)
        if not path.startswith("."):
            return None
        return re.sub(r"\A(?:\.\./)*+(?:files(?:/|\Z))?|\A\.\Z", "", posixpath.normpath(path))

    def _mount(self, service: Json, entry: str | Json) -> Iterator[str | Json]:
        """Yield what stands for an entry of `volumes`, and add the files in it to the service's configs."""
        if isinstance(entry, dict):
            source, target, flags = entry.get("source", ""), entry["target"], "ro" if entry.get("read_only") else ""
        else:
            source, target, flags, *_ = *re.findall(r"(?:\$\{(?:[^{}]|\{[^{}]*+\})*+\}|[^:])++", entry), "", ""
        if target == "/etc/resolv.conf":
            self._warn("the mount at /etc/resolv.conf is left out: containers use the cluster's DNS")
            return
        path = self._dokploy_path(source)
        if path is None or not target:
            if target and re.fullmatch(r"[\w.-]+", name := self._variables.proposed(source)):
                self._top["volumes"].setdefault(name, {})
            yield entry
            return
        inside = [each for each in self._files if f"{each}/".startswith(f"{path}/".lstrip("/"))]
        is_read_only = "ro" in flags.split(",")
        inside = [each for each in inside if self._files[each] or self._mounts_empty_file(each, path, target)]
        for each in inside:
            content = self._variables.for_compose(self._files[each])
            config: Json = {"source": self._declare("configs", each, {"content": content})}
            config["target"] = posixpath.normpath(f"{target}/{posixpath.relpath(f'/{each}', f'/{path}')}")
            mode = 0o555 if self._files[each].startswith("#!") else 0o444
            config["mode"] = f"0{mode if is_read_only else mode | 0o200:o}"
            if not is_read_only:
                config |= {"x-kind": "project-file", "x-shared": bool(content)}
                volume = self._declare("volumes", f"{each}/file", {})  # An earlier version may have a folder there.
                yield f"{volume}:{config['target']}"
            service.setdefault("configs", []).append(config)
        if path not in inside:
            # As a folder of the host does, a volume under the template's files hides those of the image.
            flags = "nocopy" if inside else "ro" if is_read_only else ""
            yield f"{self._declare('volumes', path, {})}:{target}:{flags}".removesuffix(":")

    def _mounts_empty_file(self, path: str, source: str, target: str) -> bool:
        """Whether the template's empty file `path` becomes a config when `source` is mounted at `target`."""
        if path != source:
            # A config would hide what the application has written to that path of the folder's volume.
            self._warn(f"the empty file {path} is not created in {target}")
        elif any(FILE_NAME.search(f"/{each}") for each in (path, target)):
            return True
        else:
            # Authors also write an empty file where they want a folder.
            self._warn(f"the empty file {path} is mounted as a folder, since {target} does not look like a file name")
        return False

    def _declare(self, section: str, path: str, entry: Json) -> str:
        """Declare a volume or config for a path, and return its key.

        The key depends only on the path, so a volume keeps its data when the template changes.
        """
        key = "-".join(["files", *re.findall("[A-Za-z0-9]+", path)])[:40]
        if key != f"files-{path}":
            key += f"-{hashlib.sha256(path.encode()).hexdigest()[:6]}"
        self._top[section].setdefault(key, entry)
        return key

    def questions(self, docker: str) -> list[Json]:
        """Return the questions that the converted compose file uses: domains first, then other required ones."""
        asked = self._variables.questions
        used = {*names_in(docker), "COMPOSE_PROFILES"}
        kinds = [asked[name].get("generate", "") for name in used & asked.keys()]
        used |= {each.split(":")[1] for each in kinds if each.startswith("jwt:")}
        services = self._top["services"].values()
        unsealed = [each for one in services for key, each in one.items() if key not in _SEALED_KEYS]
        for name in names_in(str([unsealed, self._top["volumes"]])) & asked.keys():
            if asked[name]["type"] == "password":
                asked[name]["type"] = "string"
                self._warn(f"{name} is stored as plain text, since the template uses it where no secret can be")
        found = [each for name, each in asked.items() if name in used]
        for each in found:
            if each["type"] == "password" and "default" in each:
                self._warn(f"the default of {each['variable']} is no secret, since it is in the template: change it")
        return sorted(found, key=lambda each: (each["type"] != "domain", "required" not in each))


def _pairs(entry: Mapping[str, Any] | list[Any] | None) -> Json:
    """Return a mapping, or a list of `NAME[=VALUE]`, as a mapping."""
    if not isinstance(entry, list):
        return dict(entry or {})
    return {name: value if equals else None for name, equals, value in (str(each).partition("=") for each in entry)}
