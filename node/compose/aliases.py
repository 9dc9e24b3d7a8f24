"""Translates the volume names in compose files to Docker's names, which differ after a rename. Pure."""

from collections.abc import Mapping
from dataclasses import replace

import msgspec

from node.compose.project import Project, named_volumes, with_launches
from node.model import LaunchConfig, ServiceConfig


def with_docker_names(project: Project, aliases: Mapping[str, str]) -> Project:
    """Return the project with Docker's name for each named volume. `aliases` are the environment's, by Docker's name.

    Raises ValueError if the files use both names of a volume, since they would take it for two.
    """
    if not aliases:
        return project
    project = replace(project, aliases=aliases)
    used = named_volumes(each.config for each in project.services.values())
    names = {name: project.docker_name(name) for name in used}
    if twice := min((name for name, own in names.items() if own != name and names.get(own) == own), default=None):
        raise ValueError(f"{twice} is the new name of the volume {names[twice]}: give the other volume a third name")

    def mount(text: str) -> str:
        source, colon, rest = text.partition(":")
        return names.get(source, source) + colon + rest

    def translate(config: ServiceConfig, launch: LaunchConfig) -> LaunchConfig:
        options = {names.get(name, name): each for name, each in launch.volume_options.items()}
        mounts = tuple(map(mount, launch.data_volumes))
        return msgspec.structs.replace(launch, data_volumes=mounts, volume_options=options)

    return with_launches(project, translate)
