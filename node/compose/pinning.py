"""Keeps a whole stack on one host: each service gets a rule on that host's name (docs/projects.md)."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

import msgspec

from node.compose.document import Value
from node.compose.keys import known
from node.compose.project import Project, with_launches
from node.model import LaunchConfig, ServiceConfig
from node.state.resources.volumes import local_folders
from node.state.rules.affinity import is_global, pinned_host, pinned_to
from node.state.units import launches_of

ON_LABEL = "corral.on"
"""The host that `up --on` has named: by this label a later `up` knows a rule that the files do not have."""


def with_settings(project: Project, documents: Iterable[Mapping[str, Value]]) -> Project:
    """Return the project with what the top-level `x-corral` of its files says.  Raises ComposeError."""
    said = [known(top.get("x-corral"), "x-corral") for top in documents]
    ways = {path.path(): way for each in said for way in ("copy", "data") if way in each for path in each[way].items()}
    project = replace(project, beside={path: ways.get(path, "") for path in project.beside})
    host = next((each["on"] for each in reversed(said) if "on" in each), None)
    if host is None or not host.text():
        return project
    if not re.fullmatch(r"[\w.-]{1,255}", host.text(), re.ASCII):
        raise host.expected("the name of a host")
    return replace(pinned(project, host.text(), {}), host=host.text().lower())


def pinned(project: Project, host: str, labels: Mapping[str, str]) -> Project:
    """Return the project with a rule for this host, and the labels, on each service that names no host itself."""

    def change(config: ServiceConfig, launch: LaunchConfig) -> LaunchConfig:
        if launch is not config.launch or host_of(config):
            return launch
        return msgspec.structs.replace(launch, labels=pinned_to(host, {**launch.labels, **labels}))

    return with_launches(project, change)


def host_of(config: ServiceConfig) -> str:
    """Return the name of the host that the rules of a service or its sidekicks name, in lower case."""
    return max(pinned_host(each.labels) for each in launches_of(config.launch, config.sidekicks))


def signs_of_one_machine(project: Project) -> Iterator[str]:
    """Yield what the services without rules on hosts expect to find on theirs."""
    for config in (each.config for each in project.services.values()):
        labels = config.launch.labels
        if is_global(labels) or any(":host_label" in name for name in labels):
            continue
        for launch in launches_of(config.launch, config.sidekicks):
            sockets = [each for each in launch.data_volumes if each.partition(":")[0].endswith("/docker.sock")]
            folders = [path for path in local_folders(launch) if path not in project.beside]
            for each in (*sockets, *launch.devices, *folders):
                yield f"{config.name} uses {each.partition(':')[0]}"
