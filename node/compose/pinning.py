"""Pins all services of a compose project to one host (docs/projects.md).

Each service gets a scheduling rule: a label that constrains it to the host of that name.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

import msgspec

from node.compose import values
from node.compose.document import Value
from node.compose.keys import read_keys
from node.compose.project import Project, with_launches
from node.model import LaunchConfig, ServiceConfig
from node.state.resources.volumes import local_folders
from node.state.rules.affinity import is_global, pinned_host, pinned_to
from node.state.units import launches_of


def with_settings(project: Project, documents: Iterable[Mapping[str, Value]]) -> Project:
    """Return the project with the top-level `x-corral` sections of its compose `documents` applied.

    `on` pins the project to a host. `copy` and `data` declare relative bind mounts as uploaded read-only copies or as
    volumes filled only once. `isolated` closes the stack to other stacks. Raises ComposeError.
    """
    sections = [read_keys(top.get("x-corral"), "x-corral") for top in documents]
    ways = {
        path.path(): way for each in sections for way in ("copy", "data") if way in each for path in each[way].items()
    }
    project = replace(project, relative_mounts={path: ways.get(path, "") for path in project.relative_mounts})
    isolated = (values.boolean(each["isolated"]) for each in reversed(sections) if "isolated" in each)
    project = replace(project, is_isolated=next(isolated, None))
    host = next((each["on"] for each in reversed(sections) if "on" in each), None)
    if host is None or not host.text():
        return project
    if not re.fullmatch(r"[\w.-]{1,255}", host.text(), re.ASCII):
        raise host.expected("the name of a host")
    return replace(pin_project(project, host.text(), {}), host=host.text().lower())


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


def find_host_dependencies(project: Project) -> Iterator[str]:
    """Yield `SERVICE uses PATH` for each Docker socket, device or host folder that a service mounts.

    Services that run on every host or have a scheduling rule on hosts are skipped.
    """
    for config in (each.config for each in project.services.values()):
        labels = config.launch.labels
        if is_global(labels) or any(":host_label" in name for name in labels):
            continue
        for launch in launches_of(config.launch, config.sidekicks):
            sockets = [each for each in launch.data_volumes if each.partition(":")[0].endswith("/docker.sock")]
            folders = [path for path in local_folders(launch) if path not in project.relative_mounts]
            for each in (*sockets, *launch.devices, *folders):
                yield f"{config.name} uses {each.partition(':')[0]}"
