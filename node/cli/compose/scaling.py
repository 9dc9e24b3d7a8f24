"""Reads and applies the numbers of containers that `compose scale` and `compose up --scale` are given."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

import click
import msgspec

from node.cli.compose.deployment import choose_services
from node.cli.compose.stack import RemoteStack
from node.cli.errors import CliError
from node.cli.output import clean
from node.compose.project import Project
from node.model import RefusedError
from node.state.rules.affinity import is_global
from node.state.rules.configs import MAX_SCALE
from node.state.service_kinds import runs_containers
from node.state.volumes.single_writer import check_writers


def read_scales(texts: Iterable[str]) -> dict[str, int]:
    """Parse arguments of the form `SERVICE=N`. Raises click.BadParameter."""
    scales = {}
    for text in texts:
        name, _, number = text.partition("=")
        if not number.isdecimal() or len(number) > 9 or int(number) > MAX_SCALE:
            raise click.BadParameter(f"expected SERVICE=N with 0 to {MAX_SCALE}, such as web=3, got {text[:60]!r}")
        scales[name] = int(number)
    return scales


def with_scales(project: Project, stack: RemoteStack, scales: Mapping[str, int]) -> Project:
    """Return the project with `scales` in place of those of its files. Raises CliError.

    Unlike `deploy.replicas`, an option does not declare that a program can share its volumes.
    """
    services = dict(project.services)
    for text, scale in scales.items():
        [name] = choose_services(project, [text])
        what = f"service {name} cannot be scaled"
        if name not in services:
            raise CliError(what, "the files do not deploy it", "add its --profile, or use `node compose scale`")
        config = msgspec.structs.replace(services[name].config, scale=scale)
        if is_global(config.launch.labels) or not runs_containers(config):
            raise CliError(what, "it runs on every host" if runs_containers(config) else "it has no containers")
        shared = (*config.shared_volumes, *((stack.find(name) or {}).get("sharedVolumes") or ()))
        try:
            check_writers(msgspec.structs.replace(config, shared_volumes=shared), (), stack=project.name)
        except RefusedError as error:
            raise CliError(what, clean(error.refused.message)) from None
        services[name] = replace(services[name], config=config, sets_scale=True)
    return replace(project, services=services)
