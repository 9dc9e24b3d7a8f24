"""Validation of launch configs against the rules that every Docker engine enforces.

An invalid config is rejected when it is submitted, instead of being retried for ever. Each check raises RefusedError,
which says what to type instead. What depends on the host (a device, an image, a volume plugin) is not checked here. The
rules come from the source of Docker 20.10 and from tests on a real engine.
"""

import posixpath
import re
from collections.abc import Mapping
from ipaddress import ip_address

from node.model import LaunchConfig, RefusedError
from node.state.rules.options import check_options, wrong_format

DNS_LABEL = "io.rancher.container.dns"
"""If this label is `true`, a container in the network mode `host` or `bridge` uses Corral's DNS server."""
MAX_HOSTNAME = 64
"""Longest host name that Linux allows, in bytes."""
MIN_MEMORY_BYTES = 6 * 2**20
MAX_UID = 2**31 - 1
OPEN_SYSTEM_PATHS = "systempaths=unconfined"
"""The security option that unmasks system paths in a container.

The Docker daemon does not know it: a client has to translate it into empty lists of masked paths.
"""
NO_CREATE = "nocreate"
"""Corral's own mount option for a volume or folder that must exist already. Docker does not know it."""

_VOLUME_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]+\Z")
_ACCESS = frozenset({"ro", "rw"})
_PROPAGATION = frozenset({"shared", "slave", "private", "rshared", "rslave", "rprivate"})
_LABELS = frozenset({"z", "Z"})
_CONSISTENCY = frozenset({"consistent", "cached", "delegated"})
_KINDS_OF_OPTIONS = (_ACCESS, _PROPAGATION, _LABELS, _CONSISTENCY, frozenset({"nocopy"}), frozenset({NO_CREATE}))
"""Groups of mutually exclusive mount options."""
_PROCESSORS = re.compile(r"[0-9]{1,5}(?:-[0-9]{1,5})?(?:,[0-9]{1,5}(?:-[0-9]{1,5})?)*\Z")
_SECURITY = frozenset(
    {
        "apparmor",
        "label",
        "seccomp",
    }
)
_SWITCHES = ("no-new-privileges", "writable-cgroups")
"""Security options that need no value."""
_JSON_FILE = frozenset(
    {"compress", "env", "env-regex", "labels", "labels-regex", "max-buffer-size", "max-file", "max-size", "mode", "tag"}
)
_BOOLEAN = re.compile("[01tTfF]|[tT]rue|TRUE|[fF]alse|FALSE")
_SIZE = re.compile(r"(?=.*[1-9])[0-9.]{1,30} ?[kKmMgGtTpP]?[iI]?[bB]?")
_LOG_VALUES = {
    "compress": (_BOOLEAN, "true or false"),
    "max-file": (re.compile("0*[1-9][0-9]{0,17}"), "a number from 1"),
    "max-size": (_SIZE, "a size such as 10m"),
    "mode": (re.compile("|blocking|non-blocking"), "blocking or non-blocking"),
}
"""Options of the drivers json-file and local."""


def uses_cluster_dns(launch: LaunchConfig) -> bool:
    """Whether a container uses Corral's DNS server: always on the overlay, otherwise only if DNS_LABEL says so."""
    return launch.network_mode == "managed" or (
        launch.network_mode in ("host", "bridge") and launch.labels.get(DNS_LABEL) == "true"
    )


def without_no_create(mount: str) -> str:
    """Return an entry of `data_volumes` without the option NO_CREATE."""
    parts = mount.split(":")
    options = ",".join(each for each in "".join(parts[2:]).split(",") if each != NO_CREATE)
    return ":".join(filter(None, (*parts[:2], options)))


def required_sources(launch: LaunchConfig) -> set[str]:
    """Return the volumes and folders that a container mounts with the option NO_CREATE."""
    mounts = (each.split(":") for each in launch.data_volumes if NO_CREATE in each)
    return {parts[0] for parts in mounts if NO_CREATE in "".join(parts[2:]).split(",")}


def check_for_engine(launch: LaunchConfig) -> None:
    """Raise RefusedError if every Docker engine would reject the launch config.

    A few values that Docker accepts are refused too, such as a `dns` entry that is not an IP address.
    """
    _check_volumes(launch)
    _check_memory(launch)
    _check_names(launch)
    if launch.cpu_set and not _is_cpu_set(launch.cpu_set):
        raise wrong_format("cpuSet", "processors such as 0-2,4", launch.cpu_set)
    for option in launch.security_opt:
        _check_security(option)
    _check_log(launch.log_driver, launch.log_options)
    check_options(launch)


def _is_cpu_set(text: str) -> bool:
    ranges = (each.split("-") for each in text.split(","))
    return _PROCESSORS.match(text) is not None and all(int(ends[0]) <= int(ends[-1]) for ends in ranges)


def _check_volumes(launch: LaunchConfig) -> None:
    taken = {"/etc/resolv.conf": "the cluster's own: use dns and dnsSearch"} if uses_cluster_dns(launch) else {}
    for volume in launch.data_volumes:
        source, _, rest = volume.partition(":")
        inside, _, options = rest.partition(":")
        _check_mount_point(inside or source)
        if not rest:
            continue
        if not source.startswith("/") and not _VOLUME_NAME.match(source):
            remedy = "a folder of the host begins with /, such as /srv/data:/data, and a volume's name has two or more "
            remedy += "letters, digits, _, . or -"
            raise RefusedError("InvalidFormat", f"{source[:80]!a} is neither: {remedy}", "dataVolumes")
        place = posixpath.normpath(inside)
        if place in taken:
            raise RefusedError("NotUnique", f"{place[:80]} in the container is {taken[place]}", "dataVolumes")
        taken[place] = "given twice: leave out one of the volumes"
        _check_mount_options(options, is_folder=source.startswith("/"))


def _check_mount_point(path: str) -> None:
    if posixpath.normpath(path) in ("/", "//"):
        raise RefusedError("InvalidOption", "a volume cannot replace / of a container: name a folder", "dataVolumes")


def _check_mount_options(options: str, *, is_folder: bool) -> None:
    given = options.split(",") if options else []
    known = all(any(each in kind for kind in _KINDS_OF_OPTIONS) for each in given)
    is_single = all(sum(each in kind for each in given) <= 1 for kind in _KINDS_OF_OPTIONS)
    fits = "nocopy" not in given if is_folder else not _PROPAGATION.intersection(given)
    if not (known and is_single and fits):
        raise wrong_format(
            "dataVolumes", "ro, rw or another option of Docker's volumes behind the second colon", options
        )


def _check_memory(launch: LaunchConfig) -> None:
    memory, with_swap, reserved = launch.memory or 0, launch.memory_swap or 0, launch.memory_reservation or 0
    if 0 < reserved < MIN_MEMORY_BYTES:
        message = (
            f"expected at least {MIN_MEMORY_BYTES} bytes (6 MiB), got {reserved}: memoryReservation is given in bytes"
        )
        raise RefusedError("MinLimitExceeded", message, "memoryReservation")
    if 0 < memory < reserved:
        message = f"the container may use {memory} bytes of memory: it cannot reserve {reserved}"
        raise RefusedError("MaxLimitExceeded", message, "memoryReservation")
    if 0 < memory < MIN_MEMORY_BYTES:
        message = f"a container needs at least {MIN_MEMORY_BYTES} bytes (6 MiB), got {memory}: memory is given in bytes"
        raise RefusedError("MinLimitExceeded", message, "memory")
    if with_swap > 0 and not memory:
        raise RefusedError("MissingRequired", "memorySwap needs memory, too: it is the sum of both", "memory")
    if 0 < with_swap < memory:
        message = f"memorySwap is memory and swap together: expected at least {memory}, got {with_swap}"
        raise RefusedError("MinLimitExceeded", message, "memorySwap")


def _check_names(launch: LaunchConfig) -> None:
    if launch.hostname is not None and len(launch.hostname.encode()) > MAX_HOSTNAME:
        message = f"Linux allows host names of {MAX_HOSTNAME} bytes, got {len(launch.hostname.encode())}: shorten it"
        raise RefusedError("MaxLengthExceeded", message, "hostname")
    for address in launch.dns:
        if not _is_ip(address):
            # Docker's own command line refuses it; its API would give the container a resolv.conf that finds nothing.
            raise wrong_format("dns", "the IP address of a resolver, such as 192.0.2.53,", address)
    if launch.working_dir is not None and not launch.working_dir.startswith("/"):
        raise wrong_format("workingDir", "a path from /, such as /app,", launch.working_dir)
    if "" in launch.environment or any("=" in name for name in launch.environment):
        raise RefusedError("InvalidFormat", "names of variables have a character, and no =", "environment")
    for part in (launch.user or "").split(":"):
        if part.isascii() and part.isdigit() and (len(part) > 10 or int(part) > MAX_UID):
            raise wrong_format("user", f"a name or a number up to {MAX_UID}", part)


def _is_ip(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def _check_security(option: str) -> None:
    name, _, value = option.replace(":", "=", 1).partition("=") if "=" not in option else option.partition("=")
    is_switch = name in _SWITCHES and (option == name or _BOOLEAN.fullmatch(value) is not None)
    if not (is_switch or (name in _SECURITY and value) or option == OPEN_SYSTEM_PATHS):
        raise wrong_format("securityOpt", "apparmor=PROFILE, label=…, seccomp=unconfined or no-new-privileges", option)
    if name == "seccomp" and value not in ("unconfined", "builtin") and not value.lstrip().startswith("{"):
        # Docker's own command line reads the file and sends its text.
        raise wrong_format("securityOpt", "the text of the seccomp profile and not its path", option)


def _check_log(driver: str | None, options: Mapping[str, str]) -> None:
    if driver not in ("json-file", "local"):
        return
    for name, value in sorted(options.items()):
        # Every driver takes the options of Docker's cache for logs.
        if name not in _JSON_FILE and not name.startswith("cache-"):
            raise wrong_format("logConfig", f"options of {driver} ({', '.join(sorted(_JSON_FILE))})", name)
        pattern, expected = _LOG_VALUES.get(name, (None, ""))
        if pattern is not None and not pattern.fullmatch(value):
            raise wrong_format("logConfig", f"{expected} as {name}", value)
