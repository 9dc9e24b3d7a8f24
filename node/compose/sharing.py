"""Finds the volumes and folders on which compose files run one image more than once (rule 4 for volumes). Pure.

Such files say that the program can share its data, so its services may scale, and start new containers first.
"""

from collections import Counter
from dataclasses import replace

import msgspec

from node.compose.project import ComposeService, Project
from node.model import LaunchConfig
from node.state.jobs import runs_once
from node.state.volumes.inherited_mounts import effective_launches
from node.state.volumes.single_writer import has_data_per_host, written_sources


def with_shared_volumes(project: Project) -> Project:
    """Return the project with the `shared_volumes` of its services filled in.

    Call this after relative paths are resolved, and before builds are: two builds of the same input count as one image.
    """
    writes = {name: _lasting_writes(project, each) for name, each in project.services.items()}
    writers = Counter(pair for pairs in writes.values() for pair in pairs)
    services = {}
    for name, each in project.services.items():
        config = each.config
        shared = {source for image, source in writes[name] if writers[image, source] > 1}
        launches = effective_launches(config.launch, config.sidekicks)
        if config.scale > 1 and not has_data_per_host(launches, f"{project.name}/{name}"):
            shared.update(source for launch in launches for source in written_sources(launch))
        config = msgspec.structs.replace(config, shared_volumes=tuple(sorted({*config.shared_volumes, *shared})))
        services[name] = replace(each, config=config)
    return replace(project, services=services)


def _lasting_writes(project: Project, service: ComposeService) -> set[tuple[str, str]]:
    """Return the image and the source of each writable mount of the service's containers that keep running.

    A service with a profile and without a restart policy is a tool, such as wp-cli.
    """
    config = service.config
    if config.schedule or not config.scale or (config.name in project.with_profiles and not service.sets_restart):
        return set()
    launches = (each for each in effective_launches(config.launch, config.sidekicks) if not runs_once(each))
    return {(_program(project, each), source) for each in launches for source in written_sources(each)}


def _program(project: Project, launch: LaunchConfig) -> str:
    build = project.builds.get(launch.image)
    return launch.image if build is None else repr((build.folder, build.inline, build.options))
