"""Finds the fields of a container that give privileges on its host; only callers who may change hosts may set them.

All host paths count: a container that can write below one can create a link to `/` there, and the next container would
mount that.  Pure.
"""

from collections.abc import Iterator
from typing import Any

import msgspec

from node.api.calls.call import Call
from node.api.definitions.rights import may_rule_hosts
from node.api.http_server.errors import ApiError
from node.model import LaunchConfig

ORDINARY = frozenset({
    "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW",
    "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
})  # fmt: skip
"""Capabilities that Docker gives to all containers."""
DATA = ("/data/", "/media/", "/mnt/", "/opt/", "/srv/")
"""Folders with containers' data.  A shell in a container that mounts such data gives no access to the host itself."""
LOG_DRIVERS = ("", "json-file", "local", "none")
"""Drivers that write to Docker's own folder or nowhere.  Others connect to sockets and services as the host."""
VOLUME_DRIVERS = ("", "local")
"""Other drivers are programs on the host, which may mount whatever a volume's name says."""
RUNTIMES = ("", "runc")
"""Other runtimes are programs on the host, which may give its devices to a container."""
REALTIME_LIMITS = ("nice", "rtprio")
"""Limits that let processes run ahead of the host's own, as SYS_NICE does."""
OF_DRIVERS = ("logConfig", "volumeDriver")
"""Privileges of users who choose a driver, but not of those with a shell in the container."""


def host_privileges(launch: LaunchConfig) -> Iterator[tuple[str, str]]:
    """Yield the fields that give privileges on the host, with their values."""
    if launch.privileged:
        yield "privileged", "true"
    if launch.network_mode == "host":
        yield "networkMode", "host"
    if launch.pid_mode == "host":
        yield "pidMode", "host"
    if (launch.log_driver or "") not in LOG_DRIVERS:
        yield "logConfig", f"driver {launch.log_driver}"
    elif launch.log_options and not launch.log_driver:
        yield "logConfig", "without a driver, whose options go to that of the host,"
    if (launch.volume_driver or "") not in VOLUME_DRIVERS:
        yield "volumeDriver", str(launch.volume_driver)
    yield from (("capAdd", name) for name in launch.cap_add if name not in ORDINARY)
    yield from (("devices", text) for text in launch.devices)
    yield from (("securityOpt", text) for text in launch.security_opt)
    yield from (("dataVolumes", text) for text in launch.data_volumes if text.startswith("/") and ":" in text)
    yield from _kernel_privileges(launch)
    yield from _volume_privileges(launch)


def _kernel_privileges(launch: LaunchConfig) -> Iterator[tuple[str, str]]:
    namespaces = {"ipcMode": launch.ipc_mode, "uts": launch.uts, "usernsMode": launch.userns_mode}
    yield from ((field, "host") for field, mode in namespaces.items() if mode == "host")
    if launch.cgroup_parent:
        yield "cgroupParent", launch.cgroup_parent
    if (launch.runtime or "") not in RUNTIMES:
        yield "runtime", str(launch.runtime)
    # With these two, a host without memory kills its own processes instead.
    if launch.oom_kill_disable:
        yield "oomKillDisable", "true"
    if (launch.oom_score_adj or 0) < 0:
        yield "oomScoreAdj", str(launch.oom_score_adj)
    yield from (("deviceCgroupRules", text) for text in launch.device_cgroup_rules)
    yield from (("ulimits", each.name) for each in launch.ulimits if each.name in REALTIME_LIMITS and each.hard)


def _volume_privileges(launch: LaunchConfig) -> Iterator[tuple[str, str]]:
    """Options of the local driver are those of `mount`, run as root.  They may hold passwords and are never shown."""
    for name, volume in launch.volume_options.items():
        if volume.options:
            yield "volumeOptions", name
        elif (volume.driver or "") not in VOLUME_DRIVERS:
            yield "volumeDriver", str(volume.driver)


def check_command(call: Call, command: Any) -> None:
    """Refuse a command that creates containers with more privileges on hosts than the caller has."""
    if may_rule_hosts(call.role):
        return
    for launch in _launches(command):
        for field, text in host_privileges(launch):
            raise _forbidden(field, text, "ask an owner or a member to create it")


def shell_privileges(launch: LaunchConfig) -> Iterator[tuple[str, str]]:
    """Yield the fields with which a shell in the container has privileges on its host, and their values."""
    for field, text in host_privileges(launch):
        if field in OF_DRIVERS:
            continue
        path = text.partition(":")[0] + "/"
        if field != "dataVolumes" or not path.startswith(DATA) or "/../" in path:
            yield field, text


def check_shell(call: Call, launch: LaunchConfig) -> None:
    """Refuse a shell in a container that has more privileges on its host than the caller."""
    if may_rule_hosts(call.role):
        return
    for field, text in shell_privileges(launch):
        raise _forbidden(field, text, "ask an owner or a member to do that")


def _forbidden(field: str, text: str, advice: str) -> ApiError:
    detail = f"{field} {text[:60]!r} gives privileges on the host that your role here does not have: {advice}"
    return ApiError("Forbidden", detail, field=field)


def _launches(value: Any) -> Iterator[LaunchConfig]:
    """Yield all launch configs in a command."""
    if isinstance(value, LaunchConfig):
        yield value
    elif isinstance(value, msgspec.Struct):
        for name in value.__struct_fields__:
            yield from _launches(getattr(value, name))
    elif isinstance(value, tuple | list):
        for item in value:
            yield from _launches(item)
