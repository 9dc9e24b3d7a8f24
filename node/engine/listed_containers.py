"""Reads the entries of Docker's container list (`GET /containers/json`).

Pure, and without Docker's client, so that the engine and `compose up --adopt` agree on what a container's data is.
"""

from collections.abc import Mapping
from posixpath import normpath
from typing import Any

from node.plan.host.spec import CLUSTER_LABEL
from node.state.volumes.mounts import is_folder, is_system_path

COMPOSE_PREFIX = "com.docker.compose."
"""The prefix of the labels that Docker Compose gives its containers."""


def name_of(row: Mapping[str, Any]) -> str:
    """Return a container's name, as `docker ps` shows it."""
    return "".join(row["Names"][:1]).lstrip("/")


def compose_label(row: Mapping[str, Any], name: str) -> str:
    """Return one of Docker Compose's labels, such as `project` or `service`; empty if the container lacks it."""
    return str((row.get("Labels") or {}).get(f"{COMPOSE_PREFIX}{name}", ""))


def is_from_compose(row: Mapping[str, Any]) -> bool:
    """Return whether `docker compose up` has created a container.

    Corral's own containers never count, because any member can give them Docker Compose's labels.
    """
    return compose_label(row, "oneoff") == "False" and CLUSTER_LABEL not in row["Labels"]


def writable_mounts(row: Mapping[str, Any]) -> dict[str, str]:
    """Return the volume or folder of each writable mount, by its path in the container."""
    mounts = (each for each in row.get("Mounts") or () if each["RW"] and each["Type"] in ("volume", "bind"))
    return {each["Destination"]: each.get("Name") or normpath(each["Source"]) for each in mounts}


def data_mounts(row: Mapping[str, Any]) -> dict[str, str]:
    """Return the `writable_mounts` without system paths, such as Docker's socket."""
    return {path: name for path, name in writable_mounts(row).items() if not (is_folder(name) and is_system_path(name))}
