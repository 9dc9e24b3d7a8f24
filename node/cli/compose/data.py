"""What `node compose` checks and says about a project's data before it creates a stack, service or container."""

import re
from collections.abc import Iterator, Sequence
from posixpath import normpath

from node.cli.compose.report import Report
from node.cli.compose.rows import config_of
from node.cli.compose.stack import RemoteStack
from node.cli.names import REMOVED_STATES
from node.compose.plan import PlanEntry
from node.model import LaunchConfig
from node.model.images import split_image
from node.state.volumes.databases import (
    command_line,
    data_source,
    database_kind,
    is_known_server,
    may_run_server,
    mounted_data_directory,
    server_in,
)
from node.state.volumes.mounts import is_within, may_lose_data, mounts_with_targets

_WITHOUT_VOLUME = re.compile(r"(?:.*/)?(?:redis:(?![1-7]\b)|valkey:).*")
"""The repositories and tags of database images that declare no VOLUME. Redis has declared one up to version 7."""
_NO_SNAPSHOTS = re.compile(r"""--save(?: +(?:""|''))? *(?:--|;|\Z)""")
_DIRECTORY_OPTION = re.compile(r"""--dir[ =]["']?(/[^\s;&|"']*)""")


def describe_unsaved_data(plan: Sequence[PlanEntry]) -> Iterator[str]:
    """Yield a warning for each new database server that keeps its data in the container itself."""
    for config in (each.wanted.config for each in plan if each.wanted and "create" in each.steps):
        for name, launch in ((config.name, config.launch), *((each.name, each.launch) for each in config.sidekicks)):
            if path := _unsaved_directory(launch):
                yield (
                    f"{name} loses its data at each upgrade, since {launch.image} declares no volume: add"
                    f' `volumes: ["{name}-data:{path}"]`, and declare {name}-data; a mere cache can run with --save ""'
                )


def _unsaved_directory(launch: LaunchConfig) -> str:
    """Return the data directory of a Redis or Valkey server that persists data without a mount for it; else ""."""
    command, (repository, tag, _) = command_line(launch), split_image(launch.image)
    if not (_WITHOUT_VOLUME.fullmatch(f"{repository}:{tag}") and is_known_server(launch)) or may_lose_data(launch):
        return ""
    if "--sentinel" in command or (_NO_SNAPSHOTS.search(command) and "--appendonly yes" not in command):
        return ""
    usual = f"/bitnami/{repository.rpartition('/')[2]}/data" if "bitnami" in repository else "/data"
    path = option[1] if (option := _DIRECTORY_OPTION.search(command)) else usual
    targets = (*(normpath(each.split(":")[:2][-1]) for each in launch.data_volumes), *launch.tmpfs)
    is_mounted = is_within(path, targets) or launch.data_volumes_from_launch_configs or data_source("redis", launch)
    return "" if is_mounted else path


def one_off_mounts(stack: RemoteStack, launch: LaunchConfig, report: Report) -> list[str]:
    """Return the mounts for a one-off container with this launch config.

    A database's image could start a second server, so it gets the data of the stack's running servers read-only.
    """
    if _database_of(launch) is None:
        return list(launch.data_volumes)
    stack.refresh(with_containers=True)
    servers = {
        _served_source(config_of(row).launch): row["name"]
        for row in stack.services.values()
        if any(each["state"] not in ("stopped", "error", *REMOVED_STATES) for each in row.get("instances") or ())
    }
    mounts = []
    for text in launch.data_volumes:
        source, target, writes = next(mounts_with_targets([text], with_system=True), ("", "", False))
        if writes and source in servers:
            report.info(f"{target} is read-only while {servers[source]} runs: to write there, stop it first")
        mounts.append(_read_only(text) if writes and source in servers else text)
    return mounts


def _database_of(launch: LaunchConfig) -> str | None:
    named = server_in(command_line(launch)) or database_kind(launch.image)
    return named or ("postgres" if "PGDATA" in launch.environment else None)


def _served_source(launch: LaunchConfig) -> str | None:
    """Return the volume or folder with the data directory of a database server; None for other containers."""
    if (kind := _database_of(launch)) is None or not may_run_server(command_line(launch)):
        return None
    return found.source if (found := mounted_data_directory(launch)) else data_source(kind, launch)


def _read_only(mount: str) -> str:
    source, target, *rest = mount.split(":")
    options = (each for each in "".join(rest).split(",") if each not in ("", "rw"))
    return f"{source}:{target}:{','.join(('ro', *options))}"
