"""Pins a whole stack to one host, by giving each service a scheduling rule on its name (docs/projects.md)."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

import msgspec

from node.compose.document import Value
from node.compose.keys import read_keys
from node.compose.project import Project, with_launches
from node.model import LaunchConfig, ServiceConfig
from node.state.resources.volumes import local_folders
from node.state.rules.affinity import is_global, pinned_host, pinned_to
from node.state.units import launches_of

ON_LABEL = "corral.on"
"""Label with the host given to `up --on`; by it a later `up` recognises a rule that is not in the files."""


def with_settings(project: Project, documents: Iterable[Mapping[str, Value]]) -> Project:
    """Return the project with what the top-level `x-corral` of its files says.  Raises ComposeError."""
    sections = [read_keys(top.get("x-corral"), "x-corral") for top in documents]
    ways = {
        path.path(): way for each in sections for way in ("copy", "data") if way in each for path in each[way].items()
    }
    project = replace(project, relative_mounts={path: ways.get(path, "") for path in project.relative_mounts})
    host = next((each["on"] for each in reversed(sections) if "on" in each), None)
    if host is None or not host.text():
        return project
    if not re.fullmatch(r"[\w.-]{1,255}", host.text(), re.ASCII):
        raise host.expected("the name of a host")
    return replace(pin_project(project, host.text(), {}), host=host.text().lower())


def pin_project(project: Project, host: str, labels: Mapping[str, str]) -> Project:
    """Return the project with a rule for this host, and the labels, on each service that names no host itself."""

    def change(config: ServiceConfig, launch: LaunchConfig) -> LaunchConfig:
        if launch is not config.launch or host_of(config):
            return launch
        return msgspec.structs.replace(launch, labels=pinned_to(host, {**launch.labels, **labels}))

    return with_launches(project, change)


def host_of(config: ServiceConfig) -> str:
    """Return the name of the host that the rules of a service or its sidekicks name, in lower case."""
    return max(pinned_host(each.labels) for each in launches_of(config.launch, config.sidekicks))


def find_host_dependencies(project: Project) -> Iterator[str]:
    """Describe each Docker socket, device or host folder that a service without host rules depends on."""
    for config in (each.config for each in project.services.values()):
        labels = config.launch.labels
        if is_global(labels) or any(":host_label" in name for name in labels):
            continue
        for launch in launches_of(config.launch, config.sidekicks):
            sockets = [each for each in launch.data_volumes if each.partition(":")[0].endswith("/docker.sock")]
            folders = [path for path in local_folders(launch) if path not in project.relative_mounts]
            for each in (*sockets, *launch.devices, *folders):
                yield f"{config.name} uses {each.partition(':')[0]}"
