"""Containers with privileges on their host: only callers who may change hosts can create and enter them."""

from typing import Any

import msgspec
import pytest

from node.commands import PlaceContainer, Placement
from node.model import DeviceRequest, LaunchConfig, Ulimit, VolumeOptions
from node.state.rules.privileges import host_privileges
from tests.fakes.states import searches
from tests.node.api.resources.test_methods import report
from tests.node.api.world import Caller, World
from tests.node.capabilities.metadata.test_server import KEY_LABELS

PRIVILEGED: tuple[dict[str, Any], ...] = (
    {"privileged": True},
    {"labels": KEY_LABELS},
    {"networkMode": "host"},
    {"pidMode": "host"},
    {"capAdd": ["SYS_ADMIN"]},
    {"devices": ["/dev/sda"]},
    {"securityOpt": ["seccomp=unconfined"]},
    {"volumeOptions": {"root": {"options": {"o": "bind", "device": "/"}}}, "dataVolumes": ["root:/host"]},
    {"securityOpt": ["no-new-privileges:false"]},
    {"tmpfs": {"/sys/": "rw,remount"}},
    {"dataVolumes": ["/:/host:ro"]},
    {"dataVolumes": ["cache:/cache", "/srv/data:/data"]},
)
DRIVERS: tuple[dict[str, Any], ...] = (
    {"logConfig": {"driver": "syslog", "config": {"syslog-address": "unix:///run/any.sock"}}},
    {"logConfig": {"driver": "journald"}},
    {"volumeDriver": "local-persist", "dataVolumes": ["cache:/cache"]},
)
"""A driver runs as the host."""
HARMLESS = {
    "capAdd": ["CHOWN"],
    "dataVolumes": ["/cache", "cache:/other"],
    "logConfig": {"driver": "json-file", "config": {"max-size": "1m"}},
    "networkMode": "bridge",
    "securityOpt": ["no-new-privileges:true"],
    "tmpfs": {"/run": "", "/tmp": "rw,noexec,size=64m,mode=1777"},
    "volumeDriver": "local",
}
JUDGED: dict[str, Any] = {
    "privileged": True,
    "labels": KEY_LABELS,
    "network_mode": "host",
    "pid_mode": "host",
    "cap_add": ("SYS_ADMIN",),
    "devices": ("/dev/sda",),
    "security_opt": ("seccomp=unconfined",),
    "data_volumes": ("/etc:/etc",),
    "tmpfs": {"/link": "size=1m,remount"},
    "log_driver": "syslog",
    "log_options": {"syslog-address": "unix:///run/any.sock"},
    "volume_driver": "local-persist",
    "volume_options": {"root": VolumeOptions(options={"type": "none", "o": "bind", "device": "/"})},
    **dict.fromkeys(("ipc_mode", "uts", "userns_mode"), "host"),
    "cgroup_parent": "system.slice",
    "runtime": "nvidia",
    "device_requests": (DeviceRequest(capabilities=("gpu",)),),
    "oom_kill_disable": True,
    "oom_score_adj": -1,
    "device_cgroup_rules": ("b 8:* rwm",),
    "ulimits": (Ulimit(name="rtprio", soft=0, hard=99), Ulimit(name="nofile", soft=9, hard=9)),
}
"""Fields of a launch config that can give privileges on the host, each with a value that does."""
UNPRIVILEGED = {
    "secrets": "they are mounted read-only, from memory or into named volumes",
    "is_balancer": "no client sets it, and balancers are protected as such",
    "is_system": "no client sets it, and all that have it are on the network of their host",
    "image_uuid": "an image says nothing that a launch config could not",
    "registry_credential_id": "the state takes only logins of the environment",
    "secret_references": "values of secrets that it could mount, in texts that give no privileges",
    "valid_host_ids": "it only narrows the choice among the hosts of the environment",
    "requested_host_id": "the state takes only hosts of the environment",
    **dict.fromkeys(("command", "entry_point", "environment", "user", "working_dir"), "about processes inside"),
    **dict.fromkeys(("tty", "stdin_open", "read_only", "cap_drop"), "about processes inside"),
    **dict.fromkeys(("hostname", "domain_name", "dns", "dns_search", "extra_hosts"), "its own names and name servers"),
    **dict.fromkeys(("ports", "publish_all_ports", "expose"), "free ports are there to be published"),
    **dict.fromkeys(
        ("memory", "memory_reservation", "milli_cpu_reservation", "memory_swap", "cpu_shares", "cpu_set"),
        "shares of a host that is there to be used",
    ),
    "health_check": "hosts only connect to the container, and tell only whether it answers",
    "start_on_create": "about this container",
    **dict.fromkeys(
        ("data_volumes_from_launch_configs", "network_launch_config"),
        "leads to containers of the same service, which are judged themselves",
    ),
    **dict.fromkeys(("restart_policy", "stop_signal", "stop_timeout", "platform"), "about this container"),
    **dict.fromkeys(("run_init", "group_add", "health_cmd", "health_retries"), "about processes inside"),
    **{
        f"health_{span}_millis": "about processes inside"
        for span in ("interval", "timeout", "start_period", "start_interval")
    },
    **dict.fromkeys(
        ("storage_opt", "shm_size", "cpu_quota", "cpu_period", "pids_limit", "memory_swappiness"),
        "shares of a host that is there to be used",
    ),
    "sysctls": "only those of the container's own namespaces are taken",
    **dict.fromkeys(("dns_opt", "net_alias"), "its own names and name servers"),
}
"""Fields that never give privileges, with the reason."""


def called(world: World, name: str) -> Caller:
    return next(caller for caller in world.callers if caller.name == name)


def run(world: World, number: int) -> None:
    """Create a container on the environment's host."""
    is_managed = world.replica.state.containers[number].launch.network_mode == "managed"
    placement = Placement(host_id=1, address="10.42.0.99" if is_managed else None)
    for search in searches(world.replica.state):
        world.replica.apply(search)
    world.replica.apply(PlaceContainer(id=number, placement=placement, why=""))
    report(world.replica, number, status="running", starts=1, external_id="x")


async def make(caller: Caller, kind: str, launch: dict[str, Any]) -> Any:
    config = {"imageUuid": "docker:nginx", **launch}
    service = {"name": "new", "environmentId": "1e1", "launchConfig": config}
    body = service if kind == "services" else {"name": "new", **config}
    return await caller.client.ask("POST", f"/v1/{kind}", body, caller.headers)


@pytest.mark.parametrize("kind", ["containers", "services"])
@pytest.mark.parametrize("launch", [*PRIVILEGED, *DRIVERS], ids=lambda launch: ",".join(launch))
async def test_power_over_a_host_is_for_those_who_may_change_hosts(
    launch: dict[str, Any], kind: str, world: World
) -> None:
    before = world.replica.state
    refused = await make(called(world, "restricted"), kind, launch)
    assert (refused.status, refused.body["code"], refused.body["fieldName"]) == (403, "Forbidden", next(iter(launch)))
    assert world.replica.state is before
    for name in ("member", "environment key"):
        world.replica.restore(before)
        assert (await make(called(world, name), kind, launch)).status == 201


@pytest.mark.parametrize("kind", ["containers", "services"])
async def test_restricted_member_makes_containers_that_stay_in_their_place(kind: str, world: World) -> None:
    assert (await make(called(world, "restricted"), kind, HARMLESS)).status == 201


@pytest.mark.parametrize(
    ("launch", "status"),
    [
        (HARMLESS, 200),
        *((each, 403) for each in (*PRIVILEGED, *DRIVERS)),
    ],
)
async def test_shell_in_a_powerful_container_needs_the_same(launch: dict[str, Any], status: int, world: World) -> None:
    made = (await make(called(world, "member"), "containers", launch)).body
    run(world, int(made["id"][2:]))
    for name, expected in (("restricted", status), ("member", 200)):
        caller = called(world, name)
        url = f"{made['links']['self']}/?action=execute"
        answer = await caller.client.ask("POST", url, {"command": ["sh"]}, caller.headers)
        assert answer.status == expected, answer.body


async def test_containers_tell_what_gives_power_over_their_host(world: World) -> None:
    member = called(world, "member")
    powerful = await make(member, "containers", {"pidMode": "host", "dataVolumes": ["/srv/a:/a", "/etc:/b"]})
    assert powerful.body["hostPrivileges"] == ["pidMode host", "dataVolumes /srv/a:/a", "dataVolumes /etc:/b"]
    assert (await make(member, "containers", HARMLESS)).body["hostPrivileges"] == []


def test_every_field_of_a_launch_config_is_judged() -> None:
    """Add a new field to node/state/rules/privileges.py and JUDGED, or with a reason to UNPRIVILEGED."""
    assert {*LaunchConfig.__struct_fields__} == JUDGED.keys() | UNPRIVILEGED.keys()
    assert not JUDGED.keys() & UNPRIVILEGED.keys()
    plain = LaunchConfig(image_uuid="docker:nginx")
    assert not list(host_privileges(plain))
    for field, value in JUDGED.items():
        assert len(list(host_privileges(msgspec.structs.replace(plain, **{field: value})))) == 1, field
