"""Every field of a launch config with a value, and where `docker inspect` has it: for the tests of what arrives."""

from collections.abc import Callable, Mapping
from typing import Any

from node.model import LaunchConfig, Ulimit

Inspected = Mapping[str, Any]

MIB = 2**20
VALUES: Mapping[str, Any] = {
    "image_uuid": "docker:busybox:latest",
    "command": ("-c", "sleep 100"),
    "entry_point": ("/bin/sh",),
    "environment": {"MODE": "fast", "EMPTY": "", "SIGN": "a=b"},
    "labels": {"tier": "front"},
    "ports": ("28080:80", "28081:80", "127.0.0.1:28082:81/udp"),
    "expose": ("90", "91/udp"),
    "data_volumes": ("/scratch", "/tmp:/from-host:ro", "given-volume:/named"),
    "volume_driver": "local",
    "tty": True,
    "stdin_open": True,
    "privileged": True,
    "read_only": True,
    "publish_all_ports": True,
    "hostname": "its-name",
    "domain_name": "shop.example",
    "user": "1000:1000",
    "working_dir": "/tmp",
    "cap_add": ("NET_ADMIN",),
    "cap_drop": ("MKNOD", "CHOWN"),
    "devices": ("/dev/null:/dev/nothing:r", "/dev/zero"),
    "dns": ("192.0.2.53", "192.0.2.54"),
    "dns_search": ("one.example", "two.example"),
    "extra_hosts": ("db:192.0.2.7", "db:192.0.2.8", "db:2001:db8::7"),
    "security_opt": ("label=disable", "no-new-privileges"),
    "pid_mode": "host",
    "memory": 64 * MIB,
    "memory_swap": 128 * MIB,
    "memory_reservation": 32 * MIB,
    "cpu_shares": 512,
    "cpu_set": "0",
    "log_driver": "json-file",
    "log_options": {"max-size": "1m", "max-file": "2"},
    "restart_policy": "on-failure:3",
    "tmpfs": {"/run": "", "/fast": "size=1m,exec"},
    "sysctls": {"kernel.msgmax": "9000"},
    "shm_size": 8 * MIB,
    "ipc_mode": "shareable",
    "userns_mode": "host",
    "cgroup_parent": "given",
    "runtime": "runc",
    "run_init": True,
    "group_add": ("29", "4242"),
    "cpu_quota": 25000,
    "cpu_period": 50000,
    "pids_limit": 99,
    "oom_score_adj": 500,
    "dns_opt": ("timeout:3", "use-vc"),
    "device_cgroup_rules": ("c 188:* rw",),
    "ulimits": (Ulimit(name="nofile", soft=512, hard=1024), Ulimit(name="core", soft=0, hard=0)),
    "stop_signal": "SIGQUIT",
    "stop_timeout": 1,
    "health_cmd": ("CMD-SHELL", "exit 0"),
    "health_interval_millis": 1500,
    "health_timeout_millis": 2500,
    "health_start_period_millis": 3500,
    "health_retries": 4,
}
"""With several values where a field may have several."""

NOT_FOR_DOCKER = {
    "is_balancer": "the host adds the command and the folder of a balancer",
    "is_system": "it tells the planner and the state whose it is",
    "network_mode": "each test has another",
    "data_volumes_from_launch_configs": "the spec has the ids of those containers",
    "network_launch_config": "the spec has the id of that container",
    "health_check": "hosts of the cluster ask the container",
    "start_on_create": "the cluster decides who runs",
    "milli_cpu_reservation": "the scheduler heeds it, and it stands for cpu_shares if there are none",
    "requested_host_id": "the scheduler heeds it",
    "valid_host_ids": "the scheduler heeds it",
    "secret_references": "the agent puts the values in first: tests/e2e/test_secrets.py",
    "secrets": "the agent writes their files first: tests/e2e/test_secrets.py",
    "registry_credential_id": "it is for the pull",
    "net_alias": "the cluster's DNS servers answer",
}
TRIED_ALONE = {
    "device_requests": "a container with them starts only on a host with such devices",
    "health_start_interval_millis": "Docker knows it since version 25",
    "uts": "it does not go with a hostname",
    "platform": "a container does not show it",
    "volume_options": "the volume has them",
    "storage_opt": "only some file systems take it",
    **dict.fromkeys(("memory_swappiness", "oom_kill_disable"), "Docker drops it on hosts with cgroup v2"),
}


def _host(name: str) -> Callable[[Inspected], Any]:
    return lambda found: found["HostConfig"][name]


def _config(name: str) -> Callable[[Inspected], Any]:
    return lambda found: found["Config"][name]


def _health(name: str) -> Callable[[Inspected], Any]:
    return lambda found: found["Config"]["Healthcheck"][name]


def _bindings(found: Inspected) -> Any:
    return {
        (each["HostIp"], int(each["HostPort"]), port)
        for port, bound in (found["HostConfig"]["PortBindings"] or {}).items()
        for each in bound
    }


def _devices(found: Inspected) -> Any:
    names = ("PathOnHost", "PathInContainer", "CgroupPermissions")
    return [tuple(each[name] for name in names) for each in found["HostConfig"]["Devices"]]


ARRIVES: Mapping[str, tuple[Callable[[Inspected], Any], Callable[[Any], Any]]] = {
    "image_uuid": (_config("Image"), lambda value: value.removeprefix("docker:")),
    "command": (_config("Cmd"), list),
    "entry_point": (_config("Entrypoint"), list),
    "environment": (
        lambda found: {"MODE=fast", "EMPTY=", "SIGN=a=b"} & set(found["Config"]["Env"]),
        lambda value: {f"{name}={each}" for name, each in value.items()},
    ),
    "labels": (lambda found: {"tier": found["Config"]["Labels"].get("tier")}, dict),
    "ports": (_bindings, lambda _: {("", 28080, "80/tcp"), ("", 28081, "80/tcp"), ("127.0.0.1", 28082, "81/udp")}),
    "expose": (
        lambda found: {"90/tcp", "91/udp"} & set(found["Config"]["ExposedPorts"]),
        lambda _: {"90/tcp", "91/udp"},
    ),
    "data_volumes": (
        lambda found: {(each["Destination"], each["RW"]) for each in found["Mounts"]} - {("/etc/resolv.conf", False)},
        lambda _: {("/scratch", True), ("/from-host", False), ("/named", True)},
    ),
    "volume_driver": (_host("VolumeDriver"), str),
    "tty": (_config("Tty"), bool),
    "stdin_open": (_config("OpenStdin"), bool),
    "privileged": (_host("Privileged"), bool),
    "read_only": (_host("ReadonlyRootfs"), bool),
    "publish_all_ports": (_host("PublishAllPorts"), bool),
    "hostname": (_config("Hostname"), str),
    "domain_name": (_config("Domainname"), str),
    "user": (_config("User"), str),
    "working_dir": (_config("WorkingDir"), str),
    "cap_add": (lambda found: [each.removeprefix("CAP_") for each in found["HostConfig"]["CapAdd"]], list),
    "cap_drop": (lambda found: sorted(each.removeprefix("CAP_") for each in found["HostConfig"]["CapDrop"]), sorted),
    "devices": (_devices, lambda _: [("/dev/null", "/dev/nothing", "r"), ("/dev/zero", "/dev/zero", "rwm")]),
    "dns": (_host("Dns"), list),
    "dns_search": (_host("DnsSearch"), list),
    "extra_hosts": (_host("ExtraHosts"), list),
    "security_opt": (_host("SecurityOpt"), list),
    "pid_mode": (_host("PidMode"), str),
    "memory": (_host("Memory"), int),
    "memory_swap": (_host("MemorySwap"), int),
    "memory_reservation": (_host("MemoryReservation"), int),
    "cpu_shares": (_host("CpuShares"), int),
    "cpu_set": (_host("CpusetCpus"), str),
    "log_driver": (lambda found: found["HostConfig"]["LogConfig"]["Type"], str),
    "log_options": (lambda found: found["HostConfig"]["LogConfig"]["Config"], dict),
    "restart_policy": (
        lambda found: "{Name}:{MaximumRetryCount}".format(**found["HostConfig"]["RestartPolicy"]),
        str,
    ),
    "tmpfs": (_host("Tmpfs"), dict),
    "sysctls": (_host("Sysctls"), dict),
    "shm_size": (_host("ShmSize"), int),
    "ipc_mode": (_host("IpcMode"), str),
    "userns_mode": (_host("UsernsMode"), str),
    "cgroup_parent": (_host("CgroupParent"), str),
    "runtime": (_host("Runtime"), str),
    "run_init": (_host("Init"), bool),
    "group_add": (_host("GroupAdd"), list),
    "cpu_quota": (_host("CpuQuota"), int),
    "cpu_period": (_host("CpuPeriod"), int),
    "pids_limit": (_host("PidsLimit"), int),
    "oom_score_adj": (_host("OomScoreAdj"), int),
    "dns_opt": (_host("DnsOptions"), list),
    "device_cgroup_rules": (_host("DeviceCgroupRules"), list),
    "ulimits": (_host("Ulimits"), lambda value: [{"Name": u.name, "Soft": u.soft, "Hard": u.hard} for u in value]),
    "stop_signal": (_config("StopSignal"), str),
    "stop_timeout": (_config("StopTimeout"), int),
    "health_cmd": (_health("Test"), list),
    "health_interval_millis": (_health("Interval"), lambda value: value * 10**6),
    "health_timeout_millis": (_health("Timeout"), lambda value: value * 10**6),
    "health_start_period_millis": (_health("StartPeriod"), lambda value: value * 10**6),
    "health_retries": (_health("Retries"), int),
}
"""Field → how to find it in the answer of `docker inspect`, and how a given value looks there."""


def lost_fields(config: LaunchConfig, found: Inspected) -> dict[str, tuple[Any, Any]]:
    """Return the fields that did not arrive as given, each with what was expected and what is there."""
    lost = {}
    for name, (read, look) in ARRIVES.items():
        expected, there = look(getattr(config, name)), read(found)
        if expected != there:
            lost[name] = (expected, there)
    return lost


REFUSED: tuple[Mapping[str, Any], ...] = (
    {"data_volumes": ("relative/path:/x",)},
    {"data_volumes": ("./data:/x",)},
    {"data_volumes": ("a:/x",)},
    {"data_volumes": ("/tmp:/",)},
    {"data_volumes": ("/tmp:/x", "/srv:/x/")},
    {"data_volumes": ("/tmp:/x:readonly",)},
    {"data_volumes": ("/tmp:/x:ro,rw",)},
    {"data_volumes": ("/tmp:/x:nocopy",)},
    {"data_volumes": ("named:/x:rshared",)},
    {"memory": 5 * MIB},
    {"memory_reservation": 5 * MIB},
    {"memory": 64 * MIB, "memory_reservation": 65 * MIB},
    {"memory_swap": 64 * MIB},
    {"memory": 64 * MIB, "memory_swap": 32 * MIB},
    {"hostname": "h" * 65},
    {"working_dir": "app"},
    {"environment": {"": "a"}},
    {"user": "4294967296"},
    {"cpu_set": "first"},
    {"security_opt": ("unconfined",)},
    {"security_opt": ("seccomp=/etc/profile.json",)},
    {"log_driver": "json-file", "log_options": {"size": "1m"}},
    {"log_driver": "local", "log_options": {"size": "1m"}},
    {"log_driver": "json-file", "log_options": {"max-size": "lots"}},
    {"log_driver": "json-file", "log_options": {"max-size": "0"}},
    {"log_driver": "local", "log_options": {"max-file": "three"}},
    {"log_driver": "json-file", "log_options": {"compress": "yes"}},
    {"log_driver": "json-file", "log_options": {"mode": "fast"}},
    {"security_opt": ("no-new-privileges=yes",)},
    {"security_opt": ("systempaths=confined",)},
    {"data_volumes": ("/",)},
    {"cpu_set": "1-0"},
    {"tmpfs": {"/x": "64m"}},
    {"cpu_quota": 999},
    {"cpu_period": 1_000_001},
    {"oom_score_adj": 1001},
    {"shm_size": -1},
    {"stop_signal": "SIGNAL"},
    {"device_cgroup_rules": ("c 188 rw",)},
    {"sysctls": {"vm.max_map_count": "262144"}},
    {"sysctls": {"kernel.msgmax": "9000"}, "ipc_mode": "host"},
    {"uts": "host", "hostname": "other"},
    {"tmpfs": {"run": ""}},
    {"tmpfs": {"/x": ""}, "data_volumes": ("/tmp:/x",)},
    {"ulimits": (Ulimit(name="files", soft=1, hard=1),)},
    {"ulimits": (Ulimit(name="nofile", soft=200, hard=100),)},
)
"""Launch configs that every engine refuses, when the container is made or when it starts."""

TAKEN: tuple[Mapping[str, Any], ...] = (
    {"data_volumes": ("/tmp:/x:ro,z", "named:/y:nocopy", "/tmp:/z:rprivate", "/x")},
    {"memory": 6 * MIB, "memory_swap": -1},
    {"memory": 6 * MIB, "memory_reservation": 6 * MIB},
    {"memory_swap": -1},
    {"hostname": "h" * 64},
    {"user": "0:2147483647"},
    {"cpu_set": "0,0-0"},
    {"security_opt": ("seccomp=unconfined", "label:disable", "no-new-privileges:true")},
    {"log_driver": "json-file", "log_options": {"max-size": "1m", "tag": "{{.Name}}"}},
    {"data_volumes": ("named:/x:ro,Z", "named:/y:rw,z,nocopy", "/tmp:/z:cached", "/tmp:/w:ro,delegated")},
    {"cpu_quota": -1, "pids_limit": -1, "memory_swappiness": -1, "stop_signal": "rtmin+3", "stop_timeout": 0},
    {"ulimits": (Ulimit(name="cpu", soft=-1, hard=-1),), "sysctls": {"net.core.somaxconn": "99"}},
    {"log_driver": "json-file", "log_options": {"max-size": "1.5GiB", "max-file": "3", "cache-disabled": "true"}},
    {"cpu_shares": 1, "security_opt": ("systempaths=unconfined", "no-new-privileges")},
    {"cpu_shares": 1_000_000, "tmpfs": {"/x": "rw,noexec,nodiratime,size=64m,mode=1777", "/y": ""}},
)
"""Launch configs like those, which engines take."""
