"""Parses Docker's list and inspect responses into EngineContainer.  Calls block, and raise the client's errors."""

import posixpath
from collections.abc import Mapping
from datetime import datetime
from pathlib import Path
from typing import Any, get_args

import docker
import docker.errors

from node.engine.anonymous_volumes import AnonymousMount, VolumeContents, anonymous_mounts
from node.engine.job_stops import JobStops
from node.engine.secret_folder import SecretFolder
from node.engine.volumes import find_host_volume
from node.model import EngineHealth
from node.plan.host.spec import OVERLAY_NETWORK, UUID_LABEL
from node.ports import (
    USES_LABEL,
    ContainerNetwork,
    EngineContainer,
    EngineError,
)
from node.runtime.untrusted_files import read_head
from node.state.volumes.slots import limit_anonymous_volumes

NAME_LABEL = "io.rancher.container.name"
MAX_HEALTH_OUTPUT = 200
"""Maximum number of characters kept of a HEALTHCHECK's output."""
DEFAULT_HEALTH_RETRIES = 3
"""Docker's default for the failed probes in a row that make a container unhealthy."""
_STATUS = {"created": "created", "running": "running", "paused": "running", "restarting": "running"}


def parse_created_container(row: Mapping[str, Any]) -> EngineContainer:
    """Parse a row of Docker's container list for a container that was never started, which needs no inspect call."""
    labels = row.get("Labels") or {}
    return EngineContainer(
        external_id=str(row["Id"]),
        uuid=labels.get(UUID_LABEL, ""),
        given_name=labels.get(NAME_LABEL, ""),
        uses=labels.get(USES_LABEL, ""),
        # Names such as `/other/alias` come from links of other containers.
        name=next((name[1:] for name in row.get("Names") or () if name.count("/") == 1), ""),
        image_id=str(row.get("ImageID", "")),
        command=str(row.get("Command", "")).replace("'", ""),
        status="created",
        exit_code=None,
        started=None,
        finished=None,
    )


def is_in_state(known: EngineContainer, state: str) -> bool:
    """Return whether the cached inspection `known` is still valid, given the `state` in Docker's container list.

    An inspection whose health was inferred (see `read_health`) is never valid, so that the container is inspected
    again.
    """
    is_same = (known.status, known.is_paused) == (_STATUS.get(state, "exited"), state == "paused")
    return is_same and not known.is_health_inferred


def inspect_container(
    client: docker.APIClient, external_id: str, secrets: SecretFolder, contents: VolumeContents, job_stops: JobStops
) -> tuple[EngineContainer, list[AnonymousMount]] | None:
    """Return a container, and those of its anonymous volumes that hold no data; None if the container is gone."""
    try:
        found: dict[str, Any] = client.inspect_container(external_id)
    except docker.errors.NotFound:
        return None
    state = found["State"]
    status = _STATUS.get(state["Status"], "exited")
    labels = found["Config"].get("Labels") or {}
    health, is_health_inferred = read_health(found)
    mounts = anonymous_mounts(found)
    unwritten = [each for each in mounts if not contents.has_data(each)]
    container = EngineContainer(
        external_id=found["Id"],
        uuid=labels.get(UUID_LABEL, ""),
        given_name=labels.get(NAME_LABEL, ""),
        uses=labels.get(USES_LABEL, ""),
        name=found["Name"].lstrip("/"),
        image_id=str(found.get("Image", "")),
        command=" ".join([found.get("Path", ""), *(found.get("Args") or ())]).replace("'", ""),
        drops_net_raw=any(each.endswith("NET_RAW") for each in found["HostConfig"].get("CapDrop") or ()),
        status=status,  # type: ignore[arg-type]
        address=found["NetworkSettings"].get("IPAddress") or _bridge_address(found),
        overlay_mac=(found["NetworkSettings"].get("Networks") or {}).get(OVERLAY_NETWORK, {}).get("MacAddress") or "",
        is_paused=state["Status"] == "paused",
        health=health if status == "running" else "",
        is_health_inferred=is_health_inferred and status == "running",
        health_output=_health_output(state) if health == "unhealthy" else "",
        exit_code=int(state["ExitCode"]) if status == "exited" else None,
        started=parse_time(state.get("StartedAt")),
        finished=parse_time(state.get("FinishedAt")),
        out_of_memory=status == "exited" and bool(state.get("OOMKilled")),
        was_stopped=status == "exited" and job_stops.was_stopped(found),
        secrets_version=secrets.version_of(labels.get(UUID_LABEL, "")),
        file_notices=secrets.notices_of(labels.get(UUID_LABEL, "")),
        stop_timeout=found["Config"].get("StopTimeout"),
        anonymous_volumes={each.path: each.name for each in mounts if each not in unwritten},
        has_unwritten_volumes=bool(unwritten),
        has_untracked_volumes=_has_untracked_volumes(found, mounts),
        host_volume=find_host_volume(client, found),
    )
    return container, unwritten


def _has_untracked_volumes(container: dict[str, Any], mounts: list[AnonymousMount]) -> bool:
    """Volumes from `volumes_from` are left to their own containers."""
    volumes = {each.path: each.name for each in mounts}
    untracked = volumes.keys() - limit_anonymous_volumes(volumes).keys()
    if container["HostConfig"].get("VolumesFrom"):
        untracked.intersection_update(map(posixpath.normpath, container["Config"].get("Volumes") or ()))
    return bool(untracked)


def network_of(client: docker.APIClient, external_id: str, root: Path) -> ContainerNetwork:
    """Return a container's process and the head of its resolv.conf; EngineError if it does not run or has none.

    `root` is where this process sees the file system of Docker.
    """
    found = client.inspect_container(external_id)
    if not found["State"]["Running"]:
        raise EngineError("failed", "the container does not run")
    pid = found["State"]["Pid"]
    try:
        return ContainerNetwork(pid=pid, resolv_conf=read_head(root / f"proc/{pid}/root", "etc/resolv.conf"))
    except OSError as error:
        raise EngineError("failed", f"cannot read /etc/resolv.conf of the container: {error.strerror}") from None


def read_health(found: Mapping[str, Any]) -> tuple[EngineHealth, bool]:
    """Return the health in Docker's inspect response `found`, and whether it is inferred instead of Docker's status.

    Docker sets the status `unhealthy` when it pauses a container, and keeps it until a probe passes.  So that status
    counts only after as many failed probes as the check allows.
    """
    state = found["State"]
    health = state.get("Health") or {}
    status: EngineHealth = health["Status"] if health.get("Status") in get_args(EngineHealth) else ""
    retries = (found["Config"].get("Healthcheck") or {}).get("Retries") or DEFAULT_HEALTH_RETRIES
    if status != "unhealthy" or health.get("FailingStreak", 0) >= retries:
        return status, False
    started = datetime.fromisoformat(state["StartedAt"])
    passed = (datetime.fromisoformat(probe["Start"]) for probe in health.get("Log") or () if probe["ExitCode"] == 0)
    return "healthy" if any(at >= started for at in passed) else "starting", True


def _health_output(state: Mapping[str, Any]) -> str:
    """Return what the last HEALTHCHECK wrote, as one short line."""
    log = state["Health"].get("Log") or [{}]
    return " ".join(str(log[-1].get("Output", "")).split())[:MAX_HEALTH_OUTPUT]


def _bridge_address(found: Mapping[str, Any]) -> str | None:
    """Return the address on Docker's own bridge where Docker 29 and later have it."""
    bridge = (found["NetworkSettings"].get("Networks") or {}).get("bridge") or {}
    return bridge.get("IPAddress") or None


def parse_time(text: str | None) -> int | None:
    """Convert Docker's RFC 3339 time (nanoseconds, `0001-01-01` for never) to milliseconds since the epoch."""
    if not text or text.startswith("0001-"):
        return None
    seconds, _, fraction = text.rstrip("Z").partition(".")
    whole = datetime.fromisoformat(f"{seconds}+00:00").timestamp()
    return int(whole * 1000) + int((fraction + "000")[:3] if fraction else 0)
