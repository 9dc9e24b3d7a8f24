"""Detection of launch config fields that give a container privileges on its host.

node.state.protection uses this to keep restricted users away from such containers. Every bind mount counts as a
privilege: a container that can write below a host path can create a symlink to `/` there, and the next container would
mount that. Nothing here does I/O.
"""

import re
from collections.abc import Iterator, Mapping

from node.model import LaunchConfig
from node.model.casing import lowercase

DEFAULT_CAPABILITIES = frozenset({
    "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW",
    "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
})  # fmt: skip
"""Capabilities that Docker gives to all containers."""
SAFE_LOG_DRIVERS = ("", "json-file", "local", "none")
"""Drivers that write to Docker's own folder or nowhere.  Others connect to sockets and services as the host."""
ROTATION_OPTIONS = frozenset({"compress", "max-file", "max-size"})
"""Log options that name no address or path, and so are safe with whatever default driver a host has."""
VOLUME_DRIVERS = ("", "local")
"""Unprivileged volume drivers. Others are programs on the host, which may mount whatever a volume's name says."""
RUNTIMES = ("", "runc")
"""Unprivileged runtimes. Others are programs on the host, which may give its devices to a container."""
REALTIME_LIMITS = ("nice", "rtprio")
"""The ulimits that let a container's processes take priority over the host's, as SYS_NICE does."""
ANONYMOUS_VOLUME = re.compile(r"[0-9a-f]{64}")
"""Matches Docker's names of anonymous volumes. These may belong to any container, and the state knows only some."""
_HARDENING = re.compile("no-new-privileges(?:[:=]true)?")
"""The security option that only takes rights away."""
_PLAIN_TMPFS = re.compile(
    "|defaults|ro|rw|a?sync|dirsync|(?:no)?(?:suid|dev|exec|atime|diratime|relatime|strictatime)|r?private"
    "|(?:size|mode|uid|gid|nr_inodes|nr_blocks)=.*"
)
"""Options of `mount` that concern only the new tmpfs.  `remount`, for one, makes the host's /sys writable."""
PULL_LABEL = "io.rancher.container.pull_image"
"""With the value `always`, this label makes a host pull the image even if it already has it."""
AGENT_LABEL = "io.rancher.container.create_agent"
"""With the value `true`, this label requests an API key for the container. AGENT_ROLE_LABEL must be set too."""
AGENT_ROLE_LABEL = "io.rancher.container.agent.role"
"""The label for the scope of the requested API key. Only `environment` is supported."""


def requests_api_key(labels: Mapping[str, str]) -> bool:
    """Return whether the labels request an API key, with which a container could start privileged containers."""
    return lowercase(labels.get(AGENT_LABEL, "")) == "true" and labels.get(AGENT_ROLE_LABEL) == "environment"


def host_privileges(launch: LaunchConfig) -> Iterator[tuple[str, str]]:
    """Yield (API field name, value as shown in messages) for each option that gives privileges on the host."""
    if launch.privileged:
        yield "privileged", "true"
    if requests_api_key(launch.labels):
        yield "labels", AGENT_LABEL
    if launch.network_mode == "host":
        yield "networkMode", "host"
    if launch.pid_mode == "host":
        yield "pidMode", "host"
    if (launch.log_driver or "") not in SAFE_LOG_DRIVERS:
        yield "logConfig", f"driver {launch.log_driver}"
    elif not launch.log_driver and launch.log_options.keys() - ROTATION_OPTIONS:
        yield "logConfig", "without a driver, whose options go to that of the host,"
    if (launch.volume_driver or "") not in VOLUME_DRIVERS:
        yield "volumeDriver", str(launch.volume_driver)
    yield from (("capAdd", name) for name in launch.cap_add if name not in DEFAULT_CAPABILITIES)
    yield from (("devices", text) for text in launch.devices)
    yield from (("deviceRequests", each.driver or "gpu") for each in launch.device_requests)
    yield from (("securityOpt", text) for text in launch.security_opt if not _HARDENING.fullmatch(text))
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
    yield from (("dataVolumes", text) for text in launch.data_volumes if ANONYMOUS_VOLUME.match(text))
    for path, options in launch.tmpfs.items():
        yield from (("tmpfs", f"{each} of {path}") for each in options.split(",") if not _PLAIN_TMPFS.fullmatch(each))
    for name, volume in launch.volume_options.items():
        if volume.options:
            yield "volumeOptions", name
        elif (volume.driver or "") not in VOLUME_DRIVERS:
            yield "volumeDriver", str(volume.driver)
