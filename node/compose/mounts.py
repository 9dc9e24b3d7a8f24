"""Parses the mounts of compose services: volumes, bind mounts, tmpfs, devices, secrets and configs.

If two mounts have the same target, the later one wins: that is how an override file changes a mount.
"""

import posixpath
import re
from collections.abc import Callable, Collection, Mapping
from typing import Any

from node.compose import values
from node.compose.document import Value, suggest
from node.compose.keys import read_keys, required
from node.compose.merging import Tree
from node.model import DeviceRequest, SecretMount, VolumeOptions
from node.state.rules.engine import NO_CREATE
from node.state.rules.secret_references import references_in
from node.state.secrets import MAX_VALUE_BYTES

_BELOW_PWD = re.compile(r"\$(?:PWD|\{PWD\})[/:]")
_FOLDERS = {"secrets": "/run/secrets", "configs": "/"}
_EXTENSIONS: Mapping[str, Callable[[Value], object]] = {
    "kind": values.one_of("folder", "project-file", "project-folder"),
    "image": Value.text,
    "shared": values.boolean,
}
"""The readers of the SecretMount fields that exports write as `x-FIELD`."""


class MountParser:
    """Reads the mounts of a project's services, and collects the values of the secrets that they use."""

    def __init__(self, stack: str, tree: Tree, in_use: Collection[str]) -> None:
        """Prepare to parse the mounts in `tree`, the merged compose files.

        `stack` is the project's name, which prefixes the names of volumes and secrets. `in_use` names the volumes that
        the deployed project mounts; an undeclared volume that is in use without the prefix keeps that name.
        """
        self._stack = stack
        self._in_use = in_use
        self._tree = tree
        self._declared = {
            section: {name: read_keys(each, keys) for name, each in tree[section].items()}
            for section, keys in (("volumes", "volumes"), ("secrets", "secrets"), ("configs", "secrets"))
        }
        self._secret_names: dict[tuple[str, str], str] = {}
        self.secrets: dict[str, bytes | None] = {}
        """The content of each secret and config seen so far, by its name in the cluster; None if it is external."""
        self.relative_mounts: set[str] = set()
        """The absolute source paths of the bind mounts seen so far that were written as relative paths."""
        self.own_volumes: set[str] = set()
        """The names of the volumes seen so far that belong to the project, which external volumes do not."""

    def read(self, raw: Mapping[str, Value]) -> dict[str, Any]:
        """Parse `volumes`, `tmpfs`, `secrets` and `configs` among a service's keys `raw` into LaunchConfig fields.

        Also adds to `self.secrets`, `self.relative_mounts` and `self.own_volumes`.
        """
        tmpfs = dict(each.partition(":")[::2] for each in values.texts(raw["tmpfs"])) if "tmpfs" in raw else {}
        mounts = map(_parse_mount, raw["volumes"].items()) if "volumes" in raw else ()
        volumes = []
        options: dict[str, VolumeOptions] = {}
        for kind, source, target, flags in {posixpath.normpath(each[2]): each for each in mounts}.values():
            if kind == "tmpfs":
                tmpfs[target] = flags
            elif source is None or self._is_per_container(source):
                volumes.append(target)
            else:
                name, own = (self._bind_path(source), None) if kind == "bind" else self._volume(source)
                is_required = kind == "volume" and self._must_exist(source) and NO_CREATE not in flags
                more = f"{flags},{NO_CREATE}".removeprefix(",") if is_required else flags
                volumes.append(f"{name}:{target}:{more}".removesuffix(":"))
                options |= {} if own is None else {name: own}
        files = [self._secret(each, section) for section in _FOLDERS if section in raw for each in raw[section].items()]
        secrets = tuple({each.target: each for each in files}.values())
        return {"data_volumes": tuple(volumes), "volume_options": options, "tmpfs": tmpfs, "secrets": secrets}

    def per_container(self, settings: Mapping[str, Value]) -> dict[str, Value]:
        """Return the names of a service's `per_container` volumes, which replicas do not share, by mount path."""
        mounts = map(_parse_mount, settings["volumes"].items()) if "volumes" in settings else ()
        return {target: source for _, source, target, _ in mounts if source and self._is_per_container(source)}

    def _is_per_container(self, source: Value) -> bool:
        settings = self._declared["volumes"].get(source.text(), {})
        if "per_container" not in settings or not values.boolean(settings["per_container"]):
            return False
        if "driver" in settings and settings["driver"].text() != "local":
            settings["driver"].warn(
                f"driver {settings['driver'].text()} is ignored: a per_container volume is on its host"
            )
        return True

    def _must_exist(self, source: Value) -> bool:
        """Whether a volume is external. Catalog templates rely on Rancher, which has created those too."""
        return is_external(self._declared["volumes"].get(source.text(), {})) and not source.source.reading.is_lenient

    def _bind_path(self, source: Value) -> str:
        """Return the path of a bind mount, and note those that are relative to the project's folder."""
        if source.text().startswith(("/", "~")):
            return _host_path(source)
        self.relative_mounts.add(path := source.path())
        return path

    def _volume(self, source: Value) -> tuple[str, VolumeOptions | None]:
        key = source.text()
        settings = self._declared["volumes"].get(key)
        if settings is None:
            return key if source.source.is_legacy else self._undeclared(source), None
        if not is_external(settings):
            self.own_volumes.add(self._name(key, settings))
        elif not self._must_exist(source):
            settings["external"].warn("if no host has an external volume, an empty one is created")
        driver = read_driver(settings["driver"]) if "driver" in settings else "local"
        options = values.mapping(settings["driver_opts"]) if "driver_opts" in settings and driver else {}
        if driver == "local" and {"bind", "rbind"} & set(options.get("o", "").split(",")) and options.get("device"):
            options["device"] = _host_path(values.pairs(settings["driver_opts"])["device"])
        own = VolumeOptions(driver=None if driver == "local" else driver, options=options)
        return self._name(key, settings), None if own == VolumeOptions() else own

    def _undeclared(self, source: Value) -> str:
        """Return the name with the stack's prefix, unless the stack has its data in the volume without it."""
        key = source.text()
        own, shared = f"{self._stack}_{key}", f"`{key}: {{name: {key}}}`"
        problem = f"volume {key} is not declared under `volumes`"
        if key in self._in_use and own not in self._in_use:
            source.warn(f"{problem}: the stack keeps its {key}, which other stacks may share; declare it as {shared}")
            return key
        source.warn(f"{problem}: it is called {own}; for the data in a volume {key}, declare {shared}")
        self.own_volumes.add(own)
        return own

    def _name(self, key: str, settings: Mapping[str, Value]) -> str:
        name = explicit_name(key, settings)
        return f"{self._stack}_{key}" if name is None else name

    def _secret(self, value: Value, section: str) -> SecretMount:
        settings = read_keys(value, "service.secrets") if isinstance(value.content, dict) else {"source": value}
        source = required(value, settings, "source")
        key = source.text()
        if key not in self._declared[section]:
            raise source.error(f"{key[:60]} is not declared under `{section}`{suggest(key, self._declared[section])}")
        if (section, key) not in self._secret_names:
            self._secret_names[section, key] = self._load(section, key)
        numbers: dict[str, Any] = {name: values.integer(settings[name]) for name in ("uid", "gid") if name in settings}
        numbers |= {"mode": values.file_mode(settings["mode"])} if "mode" in settings else {}
        numbers |= {name: read(settings[f"x-{name}"]) for name, read in _EXTENSIONS.items() if f"x-{name}" in settings}
        target = posixpath.normpath(posixpath.join(_FOLDERS[section], settings.get("target", source).text()))
        return SecretMount(name=self._secret_names[section, key], target=target, **numbers)

    def _load(self, section: str, key: str) -> str:
        """Note the value of a secret, and return its name in the environment."""
        settings, where = self._declared[section][key], self._tree[section][key]
        is_twin = section == "configs" and key in self._declared["secrets"] and not is_external(settings)
        name = self._name(f"{key}.config" if is_twin else key, settings)
        content = None if is_external(settings) else _content(where, settings, section)
        if len(content or b"") > MAX_VALUE_BYTES:
            raise where.key_error(f"{key[:60]} has more than {MAX_VALUE_BYTES >> 10} KiB: put it into the image")
        if self.secrets.setdefault(name, content) != content:
            raise where.key_error(f"another secret or config is called {name}, too: give one of them another name")
        return name


def read_driver(value: Value) -> str | None:
    """Return the name of a volume driver.

    In a template from an application catalog, a driver that needs Rancher gives None and a warning.
    """
    if value.text().startswith(("rancher-", "convoy-")) and value.source.reading.is_lenient:
        value.warn(f"the volume driver {value.text()} needs Rancher: the volume is on the host of its container")
        return None
    return value.text()


def explicit_name(key: str, settings: Mapping[str, Value]) -> str | None:
    """Return the name of a top-level volume, secret or network, or None if it gets the stack's name as a prefix."""
    if "external" in settings and isinstance(settings["external"].content, dict):
        settings = {**settings, **read_keys(settings["external"], "external")}
    if "name" in settings:
        return settings["name"].text()
    return key if is_external(settings) else None


def is_external(settings: Mapping[str, Value]) -> bool:
    """Whether a top-level volume, secret or network is declared as `external`."""
    return "external" in settings and (
        isinstance(settings["external"].content, dict) or values.boolean(settings["external"])
    )


def _content(where: Value, settings: Mapping[str, Value], section: str) -> bytes:
    if len(settings.keys() & {"file", "environment", "content"}) != 1:
        raise where.error("expected one of file, environment, content and external")
    if "file" in settings:
        return settings["file"].read()
    text = settings["content"].text() if "content" in settings else _variable(settings["environment"])
    if where.source.reading.read_file is None and section == "secrets" and not any(references_in(text)):
        raise where.error(
            "the API shows a stack's files and variables: make the secret first, and say `external: true`"
        )
    return text.encode(errors="surrogateescape")


def _variable(name: Value) -> str:
    if name.text() not in name.source.variables:
        raise name.error(f"variable {name.text()} is not set")
    return name.source.variables[name.text()]


def _parse_mount(value: Value) -> tuple[str, Value | None, str, str]:
    """Return type, source, target and options."""
    if isinstance(value.content, dict):
        return _long_form(value)
    parts = value.text().split(":")
    if parts[1:] and not parts[0] and parts[1].startswith("/") and value.source.reading.is_lenient:
        parts = parts[1:2]  # The source is an unanswered catalog question.
    if len(parts) > 3 or not all(parts) or not parts[:2][-1].startswith("/"):
        raise value.expected("/in/container, or SOURCE:/in/container[:ro]")
    if len(parts) == 1:
        return "volume", None, parts[0], ""
    if _BELOW_PWD.match(str(value.content)) and value.source.reading.read_file and parts[0].startswith("/"):
        parts[0] = posixpath.join(".", posixpath.relpath(parts[0], value.source.folder))
    return _kind_of(parts[0]), value.holding(parts[0]), parts[1], "".join(parts[2:])


def _kind_of(source: str) -> str:
    return "bind" if source.startswith((".", "~")) or "/" in source else "volume"


def _long_form(value: Value) -> tuple[str, Value | None, str, str]:
    settings = read_keys(value, "service.volumes")
    kind = values.one_of("volume", "bind", "tmpfs")(required(value, settings, "type"))
    source = required(value, settings, "source") if kind == "bind" else settings.get("source")
    target = required(value, settings, "target")
    for other in settings.keys() & {"volume", "bind", "tmpfs"} - {kind}:
        raise settings[other].key_error(f"{other} is not for a mount of type {kind}")
    for path in (source, target):
        if path is not None and ":" in path.text():
            raise path.expected("a path without a colon")
    more = read_keys(settings.get(kind), f"service.volumes.{kind}")
    flags = ["ro"] if "read_only" in settings and values.boolean(settings["read_only"]) else []
    flags += [more[key].text() for key in ("propagation", "selinux") if key in more]
    flags += ["nocopy"] if "nocopy" in more and values.boolean(more["nocopy"]) else []
    flags += [NO_CREATE] if "create_host_path" in more and not values.boolean(more["create_host_path"]) else []
    flags += [f"size={values.size(more['size'])}"] if "size" in more else []
    flags += [f"mode={values.file_mode(more['mode']):o}"] if "mode" in more else []
    if flags and source is None and kind == "volume":
        value.warn("the options of a volume without a name are ignored")
    return kind, source, target.text(), ",".join(flags)


def _host_path(source: Value) -> str:
    if source.text().startswith("/"):
        return source.text()
    path, start = source.path(), "~/" if source.text().startswith("~") else "./"
    source.warn(
        f"{start} means {source.holding(start).path()} on the host of each container, and nothing is copied there: "
        "use `configs` for files, and a named volume for data"
    )
    return path


def read_devices(value: Value) -> tuple[str, ...]:
    """Return devices as `/on/host:/in/container:rwm`."""
    found = {}
    for each in value.items():
        if isinstance(each.content, dict):
            settings = read_keys(each, "service.devices")
            source = required(each, settings, "source")
            text = ":".join(
                part.text() for part in (source, settings.get("target", source), settings.get("permissions")) if part
            )
        else:
            text = each.text()
        found[full_device(text).split(":")[1]] = full_device(text)
    return tuple(found.values())


def read_gpus(value: Value, implied: tuple[str, ...] = ("gpu",)) -> tuple[DeviceRequest, ...]:
    """Parse `gpus` or `deploy.resources.reservations.devices` into Docker device requests.

    `implied` is the default for an entry without `capabilities`.
    """
    found = []
    for each in value.items():
        settings = read_keys(each, "service.gpus") if isinstance(each.content, dict) else {"count": each}
        is_all = "count" not in settings or settings["count"].text() in ("all", "-1")
        capabilities = values.texts(settings["capabilities"]) if "capabilities" in settings else implied
        driver = settings["driver"].text() if "driver" in settings else ""
        if not capabilities and not driver:
            raise each.error("expected capabilities, such as [gpu]")
        request = DeviceRequest(
            driver=driver,
            count=0 if is_all else values.integer(settings["count"]),
            device_ids=values.texts(settings["device_ids"]) if "device_ids" in settings else (),
            capabilities=capabilities,
            options=values.mapping(settings["options"]) if "options" in settings else {},
        )
        found += [request] if is_all or request.count or request.device_ids else []
    return tuple(found)


def full_device(text: str) -> str:
    """Return a device as `source:target:permissions`, filling in Docker's defaults."""
    source, _, rest = text.partition(":")
    if not rest.startswith("/"):
        return f"{source}:{source}:{rest or 'rwm'}"
    return text if ":" in rest else f"{text}:rwm"
