"""Parses one entry under `services` of a compose file, together with its section of rancher-compose.yml.

References to other entries stay unresolved: node.compose.units combines the entries into services.

A stack is the deployed project. A launch config holds a container's settings. A sidekick is a sidecar container of
another service. A catalog template is a third-party compose file, in which many errors are only warnings.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from msgspec.structs import replace

from node.compose import values
from node.compose.document import CHARACTERS_PER_VALUE, Value, decode, suggest
from node.compose.keys import read_keys, required
from node.compose.merging import host_entries
from node.compose.mounts import MountParser, read_devices, read_driver, read_gpus
from node.compose.ports import read_exposed, read_ports
from node.compose.project import HASH, IMAGES, SELECTORS, service_name
from node.compose.traffic import read_kind, read_selector
from node.model import SCHEDULE_DEFAULTS, HealthCheck, Quorum, ServiceKind, Ulimit
from node.model.cron import check_cron
from node.model.hosts import NAME_LABEL
from node.model.launch import CAPABILITIES
from node.model.local_images import local_reference
from node.state.jobs import START_ONCE
from node.state.rules.affinity import GLOBAL_LABEL
from node.state.rules.backups import (
    BACKUP_LABEL,
    check_backup_cron,
    label_of,
    own_settings,
    read_schedule,
    without_inherited,
)
from node.state.rules.bounds import MAX_VALUES
from node.state.rules.configs import MAX_SCALE
from node.state.rules.options import is_alias

CPU_PERIOD = 100_000
"""The CFS period with which `cpus` is converted to a quota, in microseconds; Docker's default."""
ROLL_BACK_AFTER_MS = 120_000
"""With `failure_action: rollback`, an upgrade is rolled back if its containers do not run within this time."""
LEGACY_BATCH_SIZE = 2
"""Default number of containers that are upgraded at a time for files of format 1, as in rancher-compose."""
_PULLS = ("always", "missing", "if_not_present")
_AFFINITY = "io.rancher.scheduler.affinity:"
_CONSTRAINT = re.compile(r"([^=!]++)([=!])=(.+)\Z")
_TEMPLATE = re.compile(r"\{\{ ?\.(?:Node|Service|Task)\.")

Converters = Mapping[str, tuple[str, Callable[[Value], Any]]]
"""Maps a compose key to the name of the field that it sets and the function that parses its value."""


def _capabilities(value: Value) -> tuple[str, ...]:
    found = {each.text().upper().removeprefix("CAP_"): each for each in value.items()}
    for name, each in found.items():
        if name not in CAPABILITIES:
            raise each.error(f"there is no capability {name[:60]}{suggest(name, map(str.lower, CAPABILITIES))}")
    return tuple(found)


def _extra_hosts(value: Value) -> tuple[str, ...]:
    texts = (each.text() for each in host_entries(value))
    split = (text.partition("=" if "=" in text else ":") for text in texts)
    return tuple(dict.fromkeys(f"{name.strip()}:{address.strip(' []')}" for name, _, address in split))


def _ulimits(value: Value) -> tuple[Ulimit, ...]:
    found = []
    for name, each in sorted(value.entries().items()):
        settings = (
            read_keys(each, "service.ulimits") if isinstance(each.content, dict) else {"soft": each, "hard": each}
        )
        soft, hard = (values.integer(required(each, settings, key)) for key in ("soft", "hard"))
        found.append(Ulimit(name=name, soft=soft, hard=hard))
    return tuple(found)


def _security_options(value: Value) -> tuple[str, ...]:
    """Docker wants the text of a seccomp profile, not its path."""
    found = []
    for each in value.items():
        text = each.text()
        profile = text[len("seccomp=") :].strip() if text.startswith(("seccomp=", "seccomp:")) else ""
        is_path = profile not in ("", "unconfined", "builtin") and not profile.startswith("{")
        found.append(f"seccomp={decode(each.holding(profile).read(), profile)}" if is_path else text)
    return tuple(dict.fromkeys(found))


def _health_test(value: Value) -> tuple[str, ...]:
    if isinstance(value.content, str):
        return "CMD-SHELL", value.text()
    for first in value.items()[:1]:
        values.one_of("CMD", "CMD-SHELL", "NONE")(first)
    return values.words(value)


def _health_check(value: Value) -> HealthCheck:
    settings = read_keys(value, "health_check")
    required(value, settings, "port")
    special: Mapping[str, Callable[[Value], Any]] = {
        "request_line": values.text,
        "name": values.text,
        "strategy": values.one_of("none", "recreate", "recreateOnQuorum"),
        "recreate_on_quorum_strategy_config": _quorum,
    }
    fields: dict[str, Any] = {key: special.get(key, values.integer)(each) for key, each in settings.items()}
    return HealthCheck(**fields)


def _quorum(value: Value) -> Quorum:
    settings = read_keys(value, "health_check.recreate_on_quorum_strategy_config")
    return Quorum(**{key: values.integer(each) for key, each in settings.items()})


def _metadata(value: Value) -> dict[str, Any]:
    return {key: values.json_value(each) for key, each in value.entries().items() if key != HASH}


def _same_name_keys(names: str, convert: Callable[[Value], Any]) -> Converters:
    return {name: (name, convert) for name in names.split()}


LAUNCH_KEYS: Converters = {
    "command": ("command", lambda value: values.words(value) or None),
    "entrypoint": ("entry_point", values.words),
    **_same_name_keys("working_dir user hostname", values.text),
    "domainname": ("domain_name", values.text),
    "ports": ("ports", read_ports),
    "expose": ("expose", read_exposed),
    **_same_name_keys("dns dns_search dns_opt group_add device_cgroup_rules", values.texts),
    "extra_hosts": ("extra_hosts", _extra_hosts),
    "devices": ("devices", read_devices),
    "gpus": ("device_requests", read_gpus),
    "mem_limit": ("memory", values.size),
    "mem_reservation": ("memory_reservation", values.size),
    "memswap_limit": ("memory_swap", values.size),
    "mem_swappiness": ("memory_swappiness", values.integer),
    "shm_size": ("shm_size", values.size),
    **_same_name_keys("cpu_shares pids_limit oom_score_adj", values.integer),
    **_same_name_keys("cpu_quota cpu_period", values.microseconds),
    "cpuset": ("cpu_set", values.text),
    "ulimits": ("ulimits", _ulimits),
    **_same_name_keys("sysctls storage_opt", values.mapping),
    **_same_name_keys("privileged read_only stdin_open tty oom_kill_disable", values.boolean),
    "init": ("run_init", values.boolean),
    **_same_name_keys("cap_add cap_drop", _capabilities),
    "security_opt": ("security_opt", _security_options),
    "pid": ("pid_mode", values.one_of("host")),
    "ipc": ("ipc_mode", values.one_of("host", "private", "shareable", "none")),
    **_same_name_keys("uts userns_mode", values.one_of("host")),
    **_same_name_keys("volume_driver", read_driver),
    **_same_name_keys("cgroup_parent runtime platform stop_signal log_driver", values.text),
    "log_opt": ("log_options", values.mapping),
    "stop_grace_period": ("stop_timeout", values.seconds),
}
"""The service keys that each set one LaunchConfig field, in the order in which they are exported."""
HEALTHCHECK_KEYS: Converters = {
    "test": ("health_cmd", _health_test),
    "interval": ("health_interval_millis", values.milliseconds),
    "timeout": ("health_timeout_millis", values.milliseconds),
    "start_period": ("health_start_period_millis", values.milliseconds),
    "start_interval": ("health_start_interval_millis", values.milliseconds),
    "retries": ("health_retries", values.integer),
}
"""The keys under `healthcheck`, which set LaunchConfig fields."""
RANCHER_LAUNCH_KEYS: Converters = {
    **_same_name_keys("health_check", _health_check),
    **_same_name_keys("start_on_create", values.boolean),
    **_same_name_keys("milli_cpu_reservation", values.integer),
}
"""The keys of rancher-compose.yml that set LaunchConfig fields."""
SERVICE_KEYS: Converters = {
    **_same_name_keys("scale", values.integer),
    **_same_name_keys("description", values.text),
    **_same_name_keys("retain_ip", values.boolean),
    **_same_name_keys("metadata", _metadata),
    **_same_name_keys("shared_volumes", lambda value: tuple(values.texts(value))),
}
"""The keys that set ServiceConfig fields."""
_BALANCER_KEYS: Converters = {**LAUNCH_KEYS, **_same_name_keys("ports expose", lambda value: read_ports(value, ""))}
"""Launch keys of a balancer: `ports` and `expose` both define listeners, which default to HTTP."""
_LOGGING: Converters = {"driver": LAUNCH_KEYS["log_driver"], "options": LAUNCH_KEYS["log_opt"]}
_LIMITS: Converters = {"memory": LAUNCH_KEYS["mem_limit"], "pids": LAUNCH_KEYS["pids_limit"]}
_RESERVATIONS: Converters = {
    "memory": LAUNCH_KEYS["mem_reservation"],
    "cpus": ("milli_cpu_reservation", values.thousandths),
    "devices": ("device_requests", lambda value: read_gpus(value, implied=())),
}
_ENDPOINT_MODE: Converters = {"endpoint_mode": ("has_vip", lambda value: values.one_of("vip", "dnsrr")(value) == "vip")}
_SCHEDULE: Converters = {
    "schedule": ("cron", values.text),
    "timezone": ("timezone", values.text),
    "timeout": ("timeout_ms", values.milliseconds),
}
_STRATEGY: Converters = {
    **_same_name_keys("start_first", values.boolean),
    **_same_name_keys("batch_size", values.integer),
    "interval_millis": ("interval_ms", values.integer),
    "parallelism": ("batch_size", lambda value: values.integer(value) or MAX_SCALE),
    "delay": ("interval_ms", values.milliseconds),
    "monitor": ("monitor_ms", values.milliseconds),
    "order": ("start_first", lambda value: values.one_of("start-first", "stop-first")(value) == "start-first"),
}


@dataclass(slots=True, eq=False)
class ServiceEntry:
    """A partly parsed entry under `services`; it becomes a service or a sidekick."""

    value: Value
    """The entry's YAML node in the compose file."""
    raw: dict[str, Value]
    """The keys that the entry sets in both files, with their values."""
    name: str
    """The name in the stack; `value.key` is the name in the file."""
    kind: ServiceKind = "service"
    launch: dict[str, Any] = field(default_factory=dict)
    """Fields of LaunchConfig, except for labels and aliases."""
    labels: dict[str, str] = field(default_factory=dict)
    aliases: set[str] = field(default_factory=set)
    """Additional DNS names of the entry's containers."""
    service: dict[str, Any] = field(default_factory=dict)
    """Fields of ServiceConfig."""
    strategy: dict[str, Any] = field(default_factory=dict)
    """Fields of UpgradeStrategy."""
    places: dict[str, Value] = field(default_factory=dict)
    """The YAML node that set each field, by field name, so that errors can give its position."""
    backup: dict[str, str] | None = None
    """The backup settings, if the entry has `x-corral.backup`.  `labels` has them too, for a sidekick."""
    sets_scale: bool = False
    """Whether the compose file itself, rather than rancher-compose.yml, sets `scale` or `deploy.replicas`."""
    sets_restart: bool = False
    """Whether the files specify a restart policy."""
    networks: frozenset[str] = frozenset({"default"})
    addresses: set[str] = field(default_factory=set)
    """The static IPv4 addresses that the entry requests."""
    own_volumes: dict[str, Value] = field(default_factory=dict)
    """The names of the entry's `per_container` volumes, which replicas do not share, by mount path."""
    network_of: Value | None = None
    """The NAME in `network_mode: service:NAME` or `container:NAME`, if any."""

    def take(self, fields: dict[str, Any], raw: Mapping[str, Value], converters: Converters) -> None:
        """Parse the compose keys in `raw` that `converters` knows, and store each result in `fields` by field name.

        `fields` is one of this entry's dicts: `launch`, `service` or `strategy`. Each key's position goes to `places`.
        """
        for key, value in raw.items():
            if key in converters:
                name, convert = converters[key]
                with value.optional():
                    fields[name], self.places[name] = convert(value), value

    def items(self, key: str) -> list[Value]:
        """Return the items of the list under `key`, or an empty list if the entry lacks that key."""
        if key in self.raw:
            with self.raw[key].optional():
                return self.raw[key].items()
        return []


def name_of(value: Value) -> str:
    """Return an entry's name in the stack.  In catalog templates, which users cannot fix, `--` becomes `-`."""
    name = service_name(value.key)
    return re.sub("--+", "-", name) if value.source.reading.is_lenient else name


def read_entry(value: Value, rancher: Value | None, mounts: MountParser) -> ServiceEntry:
    """Parse a service from its node `value` in the compose file and its node `rancher` in rancher-compose.yml.

    Raises ComposeError.
    """
    own, of_rancher = read_keys(value, "service"), read_keys(rancher, "rancher-compose.yml")
    settings = own | of_rancher
    entry = ServiceEntry(value, settings, name_of(value), places=dict(settings), sets_scale="scale" in own)
    if value.source.is_legacy:
        entry.strategy["batch_size"] = LEGACY_BATCH_SIZE
    _read_image(entry)
    entry.kind = read_kind(settings["image"].text(), settings, of_rancher)
    if entry.kind in IMAGES:
        entry.launch["image_uuid"] = f"docker:{IMAGES[entry.kind]}"
    entry.take(entry.launch, settings, _BALANCER_KEYS if entry.kind == "loadBalancerService" else LAUNCH_KEYS)
    entry.take(entry.launch, settings, RANCHER_LAUNCH_KEYS)
    entry.take(entry.launch, read_keys(settings.get("logging"), "service.logging"), _LOGGING)
    entry.take(entry.service, settings, SERVICE_KEYS)
    entry.take(entry.strategy, read_keys(settings.get("upgrade_strategy"), "upgrade_strategy"), _STRATEGY)
    entry.launch |= mounts.read(settings)
    entry.own_volumes = mounts.per_container(settings)
    entry.places.setdefault("secrets", settings.get("configs", value))
    for step in (_read_labels, _read_environment, _read_healthcheck, _read_network_mode, _read_names, _read_deploy):
        step(entry)
    _read_selectors(entry)
    _read_schedule(entry)
    _warn_of_templates(entry)
    return entry


def is_built(settings: Mapping[str, Value]) -> bool:
    """Return whether the image of a service with these keys is built rather than pulled.

    That needs `build` and access to local files. A service that also has `image` is pulled instead if its `pull_policy`
    is `always`, `missing` or `if_not_present`.
    """
    is_named = "image" in settings and settings["image"].content != local_reference("")
    pulls = is_named and "pull_policy" in settings and settings["pull_policy"].text() in _PULLS
    return "build" in settings and settings["build"].source.reading.read_file is not None and not pulls


def _read_image(entry: ServiceEntry) -> None:
    settings = entry.raw
    if is_built(settings):
        settings.setdefault("image", settings["build"].holding(local_reference("")))
    elif "build" in settings and entry.value.source.reading.read_file is None:
        why = "the API builds no images: use `node compose up` in the project's folder"
        if "image" not in settings:
            raise settings["build"].key_error(f"build is not supported: {why}")
        settings["build"].warn(f"build is ignored: {why}")
    image = entry.places["image_uuid"] = required(entry.value, settings, "image")
    entry.launch["image_uuid"] = f"docker:{image.text()}"
    if "type" in settings:
        values.one_of("container")(settings["type"])
    policy = settings["pull_policy"].text() if "pull_policy" in settings else "missing"
    if policy == "always":
        entry.labels["io.rancher.container.pull_image"] = "always"
    elif policy not in _PULLS and not is_built(settings):
        settings["pull_policy"].warn(f"pull_policy {policy} is ignored: a host pulls an image if it lacks it")


def _read_labels(entry: ServiceEntry) -> None:
    for each in entry.items("label_file"):
        entry.labels |= each.read_variables()
    if "labels" in entry.raw:
        for name, each in values.pairs(entry.raw["labels"]).items():
            with each.optional():
                entry.labels[name] = "" if each.content is None else values.scalar(each)
    if (backup := read_keys(entry.raw.get("x-corral"), "service.x-corral").get("backup")) is not None:
        given = {key: each.text() for key, each in read_keys(backup, "service.x-corral.backup").items()}
        entry.labels |= {label_of(key): text for key, text in without_inherited(given).items()}
        entry.backup = own_settings(None, entry.labels)
        if entry.labels.get(BACKUP_LABEL) == "never":
            del entry.labels[BACKUP_LABEL]
    try:
        read_schedule(settings := own_settings(None, entry.labels))
        check_backup_cron(settings)
    except ValueError as error:
        raise (backup or entry.raw.get("labels", entry.value)).error(str(error)) from None


def _read_schedule(entry: ServiceEntry) -> None:
    settings = read_keys(entry.raw.get("x-corral"), "service.x-corral")
    given = {name: convert(settings[key]) for key, (name, convert) in _SCHEDULE.items() if key in settings}
    if not given:
        return
    where = entry.places["schedule"] = settings.get("schedule", entry.raw["x-corral"])
    schedule = entry.service["schedule"] = replace(SCHEDULE_DEFAULTS, **given)
    try:
        check_cron(schedule.cron, schedule.timezone)
    except ValueError as error:
        raise where.error(str(error)) from None
    if entry.service.get("scale") == 0:
        raise entry.places["scale"].error("a scheduled job has no scale: `node compose stop` suspends it")
    if entry.service.get("scale", 1) == 1:
        entry.service["scale"] = 0


def _read_selectors(entry: ServiceEntry) -> None:
    """Move selector labels to fields of the service, so that they can change without new containers."""
    for label, name in SELECTORS.items():
        if text := entry.labels.pop(label, ""):
            where = entry.places[name] = entry.raw.get("labels", entry.value)
            entry.service[name] = read_selector(where, text)


def _read_environment(entry: ServiceEntry) -> None:
    found: dict[str, str] = {}
    for name, each in (values.pairs(entry.raw["environment"]) if "environment" in entry.raw else {}).items():
        if each.content is not None:
            with each.optional():
                found[name] = values.scalar(each)
            if values.is_reformatted_number(each):
                each.warn(f"{name} stays as it is written, while Docker Compose rewrites such a number: quote it")
        elif name in each.source.variables:
            found[name] = each.holding(each.source.variables[name]).text()
            each.spend(len(found[name]) // CHARACTERS_PER_VALUE)
    from_files: dict[str, str] = {}
    for each in entry.items("env_file"):
        settings = read_keys(each, "service.env_file") if isinstance(each.content, dict) else {"path": each}
        with each.optional():
            from_files |= required(each, settings, "path").read_variables(
                is_required="required" not in settings or values.boolean(settings["required"]),
                is_raw=each.source.is_legacy
                or ("format" in settings and bool(values.one_of("raw")(settings["format"]))),
                own=found,
                earlier=from_files,
            )
    variables = entry.launch["environment"] = from_files | found
    if len(variables) > MAX_VALUES:
        problem = f"a service has at most {MAX_VALUES} variables, got {len(variables)}: put long lists into a file"
        raise entry.raw["environment" if len(found) > len(from_files) else "env_file"].error(problem)


def _warn_of_templates(entry: ServiceEntry) -> None:
    """Warn that Swarm's placeholders, such as `{{.Task.Slot}}`, are not expanded."""
    launch = entry.launch
    mounted = (
        *launch["data_volumes"],
        *(text for each in launch["volume_options"].values() for text in each.options.values()),
    )
    for key, texts in (
        ("hostname", [launch.get("hostname", "")]),
        ("environment", launch["environment"].values()),
        ("volumes", mounted),
    ):
        if key in entry.raw and any(map(_TEMPLATE.search, texts)):
            entry.raw[key].warn(f"templates of Swarm such as {{{{.Node.Hostname}}}} in {key} stay as they are written")


def _read_healthcheck(entry: ServiceEntry) -> None:
    settings = read_keys(entry.raw.get("healthcheck"), "service.healthcheck")
    if "disable" in settings and values.boolean(settings["disable"]):
        entry.launch["health_cmd"] = ("NONE",)
    else:
        entry.take(entry.launch, settings, HEALTHCHECK_KEYS)


def _read_network_mode(entry: ServiceEntry) -> None:
    value = entry.raw.get("network_mode") or entry.raw.get("net")
    if value is None:
        return
    mode, _, other = value.text().partition(":")
    if mode in ("service", "container") and other:
        mode, entry.network_of = "container", value.holding(other)
    elif other or mode not in ("managed", "default", "bridge", "host", "none"):
        value.tolerate(value.expected("host, bridge, none, managed or service:NAME"))
        return
    entry.launch["network_mode"] = "managed" if mode == "default" else mode
    if mode in ("host", "none") and entry.launch.get("ports"):
        entry.raw["ports"].warn(f"ports have no effect in the network mode {mode}")


def _read_names(entry: ServiceEntry) -> None:
    """Collect the names under which Docker's own DNS would answer for the container."""
    settings, names = entry.raw, {entry.value.key}
    if "container_name" in settings:
        names.update(_aliases(settings["container_name"]))
    is_wanted = values.boolean(settings["x-hostname-alias"]) if "x-hostname-alias" in settings else True
    if "hostname" in settings and is_wanted and not settings["hostname"].source.is_legacy:
        names.update(_aliases(settings["hostname"]))
    entry.aliases |= names - {entry.name}
    networks = values.pairs(settings["networks"]) if "networks" in settings else {}
    entry.networks = frozenset(networks) or entry.networks
    for each in networks.values():
        more = read_keys(each, "service.networks")
        entry.aliases.update(_aliases(more["aliases"]) if "aliases" in more else ())
        if "ipv4_address" in more:
            entry.service.setdefault("retain_ip", True)
            entry.addresses.add(more["ipv4_address"].text())
            more["ipv4_address"].warn(
                f"{entry.value.key} does not get the address {more['ipv4_address'].text()}: "
                "it keeps one of its host's range, and others find it by its name"
            )


def _aliases(value: Value) -> Iterator[str]:
    """Yield the aliases that are valid DNS names, and warn of the others, which Docker would accept."""
    for each in value.items():
        name = each.text().removeprefix("/").removesuffix(".")
        if is_alias(name):
            yield name
        elif name:
            each.warn(f"{name[:80]} is no name in DNS: that takes letters, digits, -, _ and dots")


def _read_deploy(entry: ServiceEntry) -> None:
    settings = read_keys(entry.raw.get("deploy"), "service.deploy")
    entry.take(entry.service, settings, {"replicas": SERVICE_KEYS["scale"]})
    entry.take(entry.service, settings, _ENDPOINT_MODE)
    entry.sets_scale |= "replicas" in settings
    if "labels" in settings:
        entry.labels = values.mapping(settings["labels"]) | entry.labels
    mode = (
        values.one_of("replicated", "global", "replicated-job", "global-job")(settings["mode"])
        if "mode" in settings
        else ""
    )
    if mode.startswith("global"):
        entry.labels[GLOBAL_LABEL] = "true"
    _read_restart(
        entry, read_keys(settings.get("restart_policy"), "service.deploy.restart_policy"), is_job="job" in mode
    )
    _read_resources(entry, read_keys(settings.get("resources"), "service.deploy.resources"))
    _read_placement(entry, read_keys(settings.get("placement"), "service.deploy.placement"))
    update = read_keys(settings.get("update_config"), "service.deploy.update_config")
    entry.take(entry.strategy, update, _STRATEGY)
    if "failure_action" in update:
        action = values.one_of("pause", "rollback", "continue")(update["failure_action"])
        entry.strategy["roll_back_after_ms"] = ROLL_BACK_AFTER_MS if action == "rollback" else None
        if action == "continue":
            update["failure_action"].warn("failure_action continue is ignored: an upgrade waits for each batch")


def _read_restart(entry: ServiceEntry, deploy: Mapping[str, Value], *, is_job: bool) -> None:
    value = entry.raw.get("restart")
    entry.sets_restart = value is not None or "condition" in deploy
    policy = value.text() if value is not None else "on-failure" if is_job else "always"
    if value is not None and not re.fullmatch(r"no|false|always|unless-stopped|on-failure(:[0-9]{1,9})?", policy):
        value.tolerate(value.expected("no, always, unless-stopped or on-failure[:TIMES]"))
        policy = "always"
    if "condition" in deploy:
        policy = values.one_of("none", "on-failure", "any", "always", "unless-stopped")(deploy["condition"])
    if "max_attempts" in deploy and policy == "on-failure":
        policy = f"on-failure:{values.integer(deploy['max_attempts'])}"
    elif "max_attempts" in deploy:
        deploy["max_attempts"].warn("max_attempts is ignored without the condition on-failure")
    if policy in ("always", "unless-stopped", "any"):
        return
    if value is not None and value.source.is_legacy and START_ONCE not in entry.labels:
        value.warn(f"restart is ignored in version 1, as by Rancher: a job needs the label {START_ONCE}: 'true'")
    elif entry.labels.setdefault(START_ONCE, "true") == "true" and policy.startswith("on-failure"):
        entry.launch["restart_policy"] = policy


def _read_resources(entry: ServiceEntry, settings: Mapping[str, Value]) -> None:
    limits = read_keys(settings.get("limits"), "service.deploy.resources.limits")
    entry.take(entry.launch, limits, _LIMITS)
    entry.take(
        entry.launch, read_keys(settings.get("reservations"), "service.deploy.resources.reservations"), _RESERVATIONS
    )
    cpus = limits.get("cpus") or entry.raw.get("cpus")
    if cpus is not None and values.thousandths(cpus):
        entry.launch |= {"cpu_period": CPU_PERIOD, "cpu_quota": values.thousandths(cpus) * CPU_PERIOD // 1000}
        entry.places["cpu_quota"] = cpus


def _read_placement(entry: ServiceEntry, settings: Mapping[str, Value]) -> None:
    for each in settings["constraints"].items() if "constraints" in settings else ():
        match = _CONSTRAINT.match(each.text())
        subject = "" if match is None else match[1].strip()
        subject = f"node.labels.{NAME_LABEL}" if subject == "node.hostname" else subject
        if match is not None and subject.startswith(("node.labels.", "engine.labels.")):
            kind = "host_label" if match[2] == "=" else "host_label_ne"
            _add_rule(entry, kind, f"{subject.split('.', 2)[2]}={match[3].strip()}")
        elif subject in ("node.role", "node.platform.os"):
            each.warn(f"constraints on {subject} are ignored: use a label of the hosts instead")
        else:
            raise each.expected("node.hostname == HOST, or node.labels.NAME == VALUE (`node host label` sets them)")
    if "max_replicas_per_node" in settings:
        values.one_of("1")(settings["max_replicas_per_node"])
        _add_rule(entry, "container_label_ne", "io.rancher.stack_service.name=${stack_name}/${service_name}")


def _add_rule(entry: ServiceEntry, kind: str, rule: str) -> None:
    entry.labels[_AFFINITY + kind] = ",".join(filter(None, (entry.labels.get(_AFFINITY + kind), rule)))
