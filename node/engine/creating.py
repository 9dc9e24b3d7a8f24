"""Turns a ContainerSpec into the arguments of Docker's ContainerCreate (Engine API 1.24 to 1.47), and calls it."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import docker
import msgspec
from docker.types import HostConfig, LogConfig
from docker.utils import version_lt

from node.engine.anonymous_volumes import VolumeContents, anonymous_mounts, reused_mounts
from node.engine.balancer_folder import BalancerFolder
from node.engine.docker_names import CONFIG, HOST_CONFIG, NEWER_ARGUMENTS, NEWER_HOST_CONFIG
from node.engine.pools.links import take_owner
from node.engine.secret_folder import SecretFolder
from node.model import DeviceRequest
from node.plan.host.spec import UUID_LABEL
from node.ports import ContainerSpec, EngineError
from node.state.rules.engine import OPEN_SYSTEM_PATHS
from node.state.volumes.databases import database_kind
from node.state.volumes.slots import untracked_volume_error

MIN_CPU_SHARES, MAX_CPU_SHARES = 2, 262_144
"""The range of CPU shares that Linux accepts; outside it, runc fails to start the container."""
NANOS_PER_MILLI = 10**6
DOCKER_INTERVAL_NANOS = 30_000 * NANOS_PER_MILLI
"""Docker's default time between two health checks."""
START_INTERVAL_NANOS = 250 * NANOS_PER_MILLI
"""The pause between two health checks of a starting container; Docker's default is 5 s."""
START_INTERVAL_API = "1.44"
_DATABASE_CLIENTS = ("pg_isready", "psql", "mysql", "mariadb", "mongo")


def create_container(
    client: docker.APIClient,
    spec: ContainerSpec,
    resolv_conf: Path | None,
    secrets: SecretFolder,
    contents: VolumeContents,
    balancers: Path,
    adopt: Callable[[str], None] = lambda name: None,
) -> str:
    """Create a container whose named volumes exist, and return its id; blocks, and raises the client's errors.

    `resolv_conf`, if given, is mounted at /etc/resolv.conf. `secrets` provides the secret files to mount. `contents`
    records the initial files of each new anonymous volume. `balancers` is the parent of the load balancers' folders.
    `adopt` gets the name of each new anonymous volume first.
    """
    launch = spec.launch
    fields = msgspec.to_builtins(launch)
    host_config = _host_config(client, spec, resolv_conf)
    lenders = [client.inspect_container(other) for other in spec.volumes_from]
    image = client.inspect_image(spec.image or launch.image).get("Config") or {}  # type: ignore[no-untyped-call]
    _check_volumes_are_tracked(spec, image, lenders)
    inherited = [mount for other in lenders for mount in other["Mounts"]]
    mounts = secrets.mounts_for(launch.labels.get(UUID_LABEL, ""), launch.secrets, inherited)
    if spec.is_balancer:
        mounts += BalancerFolder.of(balancers, launch.labels.get(UUID_LABEL, "")).mounts
    reused = reused_mounts(client, spec, (*inherited, *mounts))
    if mounts or reused:
        host_config["Mounts"] = [*mounts, *reused]
    networking = None
    if spec.address is not None:
        networking = client.create_networking_config(
            {spec.network: client.create_endpoint_config(ipv4_address=spec.address)}  # type: ignore[arg-type]
        )
    exposed = {(b.private, b.protocol) for b in spec.ports} | {_port(each) for each in launch.expose}
    created = client.create_container(
        spec.image or launch.image,
        environment=launch.environment,
        ports=sorted(exposed),
        volumes=[volume for volume in launch.data_volumes if ":" not in volume],
        name=spec.name,
        host_config=host_config,
        networking_config=networking,
        **_health_check(client, spec, image),
        **{argument: fields[ours] for ours, argument in NEWER_ARGUMENTS.items() if ours in fields},
        **{argument: fields[ours] for ours, (_, argument) in CONFIG.items() if ours in fields},
    )
    older = {each["Source"] for each in reused} | {each.get("Name") for each in inherited}
    inspected = client.inspect_container(created["Id"])
    for each in (each for each in inspected["Mounts"] if each.get("Driver") == "local"):
        take_owner(Path(each["Source"]))
    for mount in anonymous_mounts(inspected):
        if mount.name not in older:
            adopt(mount.name)
            contents.note_new(mount)
    return str(created["Id"])


def _check_volumes_are_tracked(spec: ContainerSpec, image: Mapping[str, Any], lenders: list[dict[str, Any]]) -> None:
    """Raise EngineError for an `untracked_volume_error`. `lenders` are the inspected containers of `volumes_from`."""
    if spec.replaces is not None:  # The same container is created again, with all its volumes.
        return
    declared = (*(image.get("Volumes") or ()), *spec.anonymous_volumes)
    inherited = (mount.path for each in lenders for mount in anonymous_mounts(each))
    if message := untracked_volume_error(spec.launch, declared, inherited):
        raise EngineError("invalid", message)


def _host_config(client: docker.APIClient, spec: ContainerSpec, resolv_conf: Path | None) -> HostConfig:
    launch = spec.launch
    binds = [volume for volume in launch.data_volumes if ":" in volume]
    if resolv_conf is not None:
        binds.append(f"{resolv_conf}:/etc/resolv.conf:{'ro' if launch.read_only else 'rw'}")
    host_config = client.create_host_config(
        binds=binds,
        volumes_from=list(spec.volumes_from) or None,
        port_bindings=_port_bindings(spec),
        devices=list(launch.devices) or None,
        extra_hosts=list(launch.extra_hosts) or None,
        network_mode=spec.network,
        restart_policy=_restart_policy(launch.restart_policy),
        # Options without a driver are for the engine's default one.
        log_config=LogConfig(type=launch.log_driver or "", config=launch.log_options),
    )
    fields = msgspec.to_builtins(launch)
    host_config |= {
        theirs: fields[ours] for ours, theirs in (HOST_CONFIG | NEWER_HOST_CONFIG).items() if ours in fields
    }
    if launch.ulimits:
        host_config["Ulimits"] = [{"Name": each.name, "Soft": each.soft, "Hard": each.hard} for each in launch.ulimits]
    if launch.device_requests:
        host_config["DeviceRequests"] = [_device_request(each) for each in launch.device_requests]
    shares = launch.cpu_shares
    if launch.milli_cpu_reservation and shares is None:
        # When processors are busy, each container gets at least what it has reserved: a whole one is 1024 shares.
        shares = launch.milli_cpu_reservation * 1024 // 1000
    if shares:
        host_config["CpuShares"] = min(max(MIN_CPU_SHARES, shares), MAX_CPU_SHARES)
    if OPEN_SYSTEM_PATHS in launch.security_opt:
        others = [each for each in launch.security_opt if each != OPEN_SYSTEM_PATHS]
        host_config |= {"SecurityOpt": others, "MaskedPaths": [], "ReadonlyPaths": []}
    return host_config


def _device_request(request: DeviceRequest) -> dict[str, Any]:
    return {
        "Driver": request.driver,
        "Count": request.count or (0 if request.device_ids else -1),
        "DeviceIDs": list(request.device_ids),
        "Capabilities": [list(request.capabilities)],
        "Options": request.options,
    }


def _health_check(client: docker.APIClient, spec: ContainerSpec, image: Mapping[str, Any]) -> dict[str, Any]:
    """Return the argument for Docker's own check; Docker takes what is left out from the `image`'s configuration."""
    launch = spec.launch
    check = {
        "Test": ["NONE"] if spec.ignores_health else list(launch.health_cmd),
        "Interval": (launch.health_interval_millis or 0) * NANOS_PER_MILLI,
        "Timeout": (launch.health_timeout_millis or 0) * NANOS_PER_MILLI,
        "StartPeriod": (launch.health_start_period_millis or 0) * NANOS_PER_MILLI,
        "StartInterval": (launch.health_start_interval_millis or 0) * NANOS_PER_MILLI,
        "Retries": launch.health_retries,
    }
    given = {name: value for name, value in check.items() if value}
    if version_lt(client.api_version, START_INTERVAL_API):
        given.pop("StartInterval", None)
    elif database_kind(launch.image) is None and not image.get("Volumes"):
        given |= early_checks((image.get("Healthcheck") or {}) | given)
    return {"healthcheck": given} if given else {}


def early_checks(check: Mapping[str, Any]) -> dict[str, int]:
    """Return the settings with which Docker notices at once that a starting container has become healthy.

    Without a start period the first check would come after one interval, so failures before that must not count.
    This is not for databases or other images with a VOLUME, whose checks may pass for the temporary server of a
    first start.
    """
    test = " ".join(check.get("Test") or ["NONE"])
    if test == "NONE" or check.get("StartInterval") or any(each in test for each in _DATABASE_CLIENTS):
        return {}
    interval = check.get("Interval") or DOCKER_INTERVAL_NANOS
    return {"StartInterval": min(interval, START_INTERVAL_NANOS), "StartPeriod": check.get("StartPeriod") or interval}


def _port(text: str) -> tuple[int, str]:
    number, _, protocol = text.partition("/")
    return int(number), protocol.lower() or "tcp"


def _port_bindings(spec: ContainerSpec) -> dict[int | str, list[tuple[str, int]]]:
    bindings: dict[int | str, list[tuple[str, int]]] = {}
    for port in spec.ports:
        bindings.setdefault(f"{port.private}/{port.protocol}", []).append((port.bind, port.public))
    return bindings


def _restart_policy(text: str | None) -> dict[str, Any] | None:
    if not text or text == "no":
        return None
    name, _, count = text.partition(":")
    return {"Name": name, "MaximumRetryCount": int(count or 0)}
