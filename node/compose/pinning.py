"""Pins all services of a compose project to one host (docs/guides/deploying.md).

Each service gets a scheduling rule: a label that constrains it to the host of that name.

It is not `requestedHostId`, with which each host would have its own copy of a volume.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace

import msgspec

from node.compose import values
from node.compose.document import ComposeError, Value
from node.compose.keys import read_keys
from node.compose.project import Project, with_launches
from node.model import LaunchConfig, ServiceConfig
from node.model.standbys import MAX_STANDBY_SECONDS, MIN_STANDBY_SECONDS
from node.state.rules.affinity import is_global, pinned_host, pinned_to
from node.state.units import launches_of
from node.state.volumes.mounts import local_folders, sources_of


def with_settings(project: Project, documents: Iterable[Mapping[str, Value]]) -> Project:
    """Return the project with the top-level `x-corral` sections of its compose `documents` applied.

    `on` pins the project to a host. `copy` and `data` declare relative bind mounts as uploaded read-only copies or as
    volumes filled only once. `isolated` closes the stack to other stacks, and `standby` keeps a copy of its data.
    Raises ComposeError.
    """
    sections = [read_keys(top.get("x-corral"), "x-corral") for top in documents]
    ways = {
        path.path(): way for each in sections for way in ("copy", "data") if way in each for path in each[way].items()
    }
    project = replace(project, relative_mounts={path: ways.get(path, "") for path in project.relative_mounts})
    isolated = (values.boolean(each["isolated"]) for each in reversed(sections) if "isolated" in each)
    standby = (_standby_seconds(each["standby"]) for each in reversed(sections) if "standby" in each)
    project = replace(project, is_isolated=next(isolated, None), standby_seconds=next(standby, None))
    host = next((each["on"] for each in reversed(sections) if "on" in each), None)
    if host is None or not host.text():
        return project
    if not re.fullmatch(r"[\w.-]{1,255}", host.text(), re.ASCII):
        raise host.expected("the name of a host")
    return replace(pin_project(project, host.text(), {}), host=host.text().lower())


def _standby_seconds(value: Value) -> int:
    if value.text().lower() in ("off", "false", "no", "never"):
        return 0
    with suppress(ComposeError):
        if MIN_STANDBY_SECONDS <= (seconds := values.seconds(value)) <= MAX_STANDBY_SECONDS:
            return seconds
    raise value.expected(f"the time between two copies, from {MIN_STANDBY_SECONDS}s to 24h, such as 1m; or off")


def pin_project(project: Project, host: str, labels: Mapping[str, str]) -> Project:
    """Return the project with each service that is not pinned yet pinned to `host`, and given the extra `labels`."""

    def change(config: ServiceConfig, launch: LaunchConfig) -> LaunchConfig:
        if launch is not config.launch or host_of(config):
            return launch
        return msgspec.structs.replace(launch, labels=pinned_to(host, {**launch.labels, **labels}))

    return with_launches(project, change)


def host_of(config: ServiceConfig) -> str:
    """Return the lower-case name of the host to which a service or one of its sidecars is pinned; empty if none."""
    return max(pinned_host(each.labels) for each in launches_of(config.launch, config.sidekicks))


def pick_common_host(project: Project, hosts: Mapping[str, Collection[str]]) -> str:
    """Return the host for a new stack that `why_one_host` applies to; "" if there is no choice to make, or no good one.

    `hosts` has the volumes and folders of each host by its name, the preferred host first.
    """
    sources = {name for _, launch in _launches(project) for name in sources_of(launch)}
    homes = [
        host
        for host, names in hosts.items()
        if any(name in sources or project.aliases.get(name, name).startswith(f"{project.name}_") for name in names)
    ]
    return "" if len(hosts) < 2 or len(homes) > 1 else (homes or [*hosts])[0]


def why_one_host(project: Project) -> str:
    """Return why a project's services must share a host; "" if they need not, or if the files are for a cluster."""
    launches = _launches(project)
    is_placed = any(
        config.scale > 1
        or launch.devices
        or launch.device_requests
        or any(".scheduler." in key for key in launch.labels)
        for config, launch in launches
    )
    if is_placed or project.is_legacy or len(project.services) < 2:
        return ""
    for config, launch in launches:
        if any(each.partition(":")[0].endswith("/docker.sock") for each in launch.data_volumes):
            return f"{config.name} uses Docker's socket"
        if "host" in (launch.network_mode, launch.pid_mode, launch.ipc_mode):
            return f"{config.name} shares a namespace with its host"
    return ""


def _launches(project: Project) -> list[tuple[ServiceConfig, LaunchConfig]]:
    configs = (each.config for each in project.services.values())
    return [(config, launch) for config in configs for launch in launches_of(config.launch, config.sidekicks)]


def find_host_dependencies(project: Project) -> Iterator[str]:
    """Yield `SERVICE uses PATH` for each Docker socket, device or host folder that a service mounts.

    Services that run on every host or have a scheduling rule on hosts are skipped. So are folders that the project
    writes to, since the scheduler keeps their users with the data.
    """
    written = {path for _, launch in _launches(project) for path, writes in local_folders(launch).items() if writes}
    for config in (each.config for each in project.services.values()):
        labels = config.launch.labels
        if is_global(labels) or any(":host_label" in name for name in labels):
            continue
        for launch in launches_of(config.launch, config.sidekicks):
            sockets = [each for each in launch.data_volumes if each.partition(":")[0].endswith("/docker.sock")]
            folders = [path for path in local_folders(launch) if path not in {*written, *project.relative_mounts}]
            for each in (*sockets, *launch.devices, *folders):
                yield f"{config.name} uses {each.partition(':')[0]}"
