"""Finds and removes the Docker containers and networks left from any cluster that this host once belonged to.

Used by `node.cli.joining.leftovers`. A running daemon never calls this, and sees only its own cluster's containers.
"""

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import docker
import docker.errors
import msgspec

from node.engine.client import DEFAULT_URL, new_client
from node.engine.errors import engine_error
from node.engine.inspecting import parse_created_container
from node.engine.own_containers import ROLE_LABEL
from node.engine.rsync import HELPER_ROLE, MOVE_LABEL
from node.plan.host.spec import CLUSTER_LABEL, DOCKER_NAME_PREFIX
from node.ports import EngineError

LIST_TIMEOUT = 10
STOP_TIMEOUT = 5
PARALLEL_REMOVALS = 6
BRIDGE_OPTION = "com.docker.network.bridge.name"


class EngineLeftovers(msgspec.Struct, frozen=True):
    """The Docker containers and networks that carry the label of any Corral cluster, or of a volume move."""

    containers: Mapping[str, str]
    """Names by Docker's id."""
    networks: tuple[str, ...]
    bridges: tuple[str, ...]
    """The names of the networks' bridge interfaces."""
    data_dirs: tuple[Path, ...]
    """The data folders of the nodes that made the containers."""


NO_LEFTOVERS = EngineLeftovers({}, (), (), ())


def find_in_engine(url: str = DEFAULT_URL) -> EngineLeftovers:
    """Return the leftovers in Docker; none if Docker is down or too old, which the pre-flight check reports."""
    try:
        with closing(new_client(url, LIST_TIMEOUT)) as client:
            ours = {"label": [CLUSTER_LABEL]}
            rows = [row for row in client.containers(all=True, filters=ours) if _is_ours(row)]
            rows += client.containers(all=True, filters={"label": [MOVE_LABEL, f"{ROLE_LABEL}={HELPER_ROLE}"]})
            networks = client.networks(filters=ours)
    except Exception as error:
        known = engine_error(error)
        if known.code in ("unavailable", "invalid"):
            return NO_LEFTOVERS
        raise known from error
    return EngineLeftovers(
        containers={str(row["Id"]): parse_created_container(row).name for row in rows},
        networks=tuple(str(network["Name"]) for network in networks),
        bridges=tuple((network.get("Options") or {}).get(BRIDGE_OPTION, "") for network in networks),
        data_dirs=tuple(sorted({folder for row in rows for folder in _data_dirs(row)})),
    )


def remove_from_engine(found: EngineLeftovers, url: str = DEFAULT_URL) -> None:
    """Stop and remove what was found, but no volumes; EngineError says what is still there."""
    with closing(new_client(url)) as client:
        with ThreadPoolExecutor(PARALLEL_REMOVALS) as threads:
            failed = list(filter(None, threads.map(lambda each: _remove(client, each), found.containers)))
        if failed:
            raise EngineError("failed", f"{_names(found, failed)} cannot be removed; `docker rm -f` them")
        for name in found.networks:
            try:
                client.remove_network(name)
            except docker.errors.NotFound:
                continue
            except docker.errors.APIError as error:
                advice = f"see `docker network inspect {name}`, disconnect what uses it, and `docker network rm {name}`"
                why = f"the Docker network {name} is still here: {error.explanation}"
                raise EngineError("failed", f"{why}; {advice}") from error


def _remove(client: docker.APIClient, external_id: str) -> str | None:
    """Remove one container; return its id if that fails."""
    try:
        own = client.inspect_container(external_id)["Config"].get("StopTimeout")
        client.stop(external_id, timeout=STOP_TIMEOUT if own is None else own)
        client.remove_container(external_id, v=False, force=True)
    except docker.errors.NotFound:
        return None
    except Exception:
        # Whatever the reason, the caller names the container, and Docker itself says more.
        return external_id
    return None


def _names(found: EngineLeftovers, ids: Sequence[str]) -> str:
    return ", ".join(sorted(found.containers[each] for each in ids))


def _is_ours(row: Mapping[str, Any]) -> bool:
    """Whether a node made this container, and not a user from an image that was committed from one of ours."""
    one = parse_created_container(row)
    return one.name in (one.uuid, f"{DOCKER_NAME_PREFIX}{one.given_name}")


def _data_dirs(row: Mapping[str, Any]) -> list[Path]:
    """Return the data folder whose `resolv/` a container has mounted."""
    mounts = [mount for mount in row.get("Mounts") or () if mount.get("Destination") == "/etc/resolv.conf"]
    return [Path(mount["Source"]).parent.parent for mount in mounts if Path(mount["Source"]).parent.name == "resolv"]
