"""Range and format validation for the Docker options of a launch config.

As in node.state.rules.engine, only what fails on every host is refused. The defaults pass.
"""

import posixpath
import re
from collections.abc import Collection, Iterable, Mapping

import msgspec

from node.model import LaunchConfig, RefusedError
from node.model.casing import lowercase

MAX_ENTRIES = 64
"""Maximum number of entries in an option that is a list or a map."""
MAX_ALIAS = 128
"""Maximum length of a network alias, in characters."""
DAY = 24 * 60 * 60
"""One day in seconds."""
_LARGEST = 2**63 - 1

_API_NAMES = {field.name: field.encode_name for field in msgspec.structs.fields(LaunchConfig)}
RANGES: Mapping[str, tuple[int, int]] = {
    "cpu_period": (1000, 1_000_000),
    "cpu_quota": (1000, _LARGEST),
    "health_interval_millis": (0, DAY * 1000 * 365),
    "health_retries": (0, 2**31 - 1),
    "health_start_interval_millis": (0, DAY * 1000 * 365),
    "health_start_period_millis": (0, DAY * 1000 * 365),
    "health_timeout_millis": (0, DAY * 1000 * 365),
    "memory_swappiness": (0, 100),
    "oom_score_adj": (-1000, 1000),
    "pids_limit": (0, _LARGEST),
    "shm_size": (0, _LARGEST),
    "stop_timeout": (0, DAY),
}
"""Minimum and maximum of each numeric option; 0 is always accepted."""
_UNLIMITED = ("cpu_quota", "memory_swappiness", "pids_limit")
"""Options that also accept -1."""

_SIGNALS = (
    "ABRT|ALRM|BUS|CHLD|CLD|CONT|FPE|HUP|ILL|INT|IO|IOT|KILL|PIPE|POLL|PROF|PWR|QUIT|SEGV|STKFLT|STOP|SYS|TERM|TRAP|"
    r"TSTP|TTIN|TTOU|URG|USR1|USR2|VTALRM|WINCH|XCPU|XFSZ|RTMIN(?:\+(?:[1-9]|1[0-5]))?|RTMAX(?:-(?:[1-9]|1[0-4]))?"
)
_WORD = r"[!-~]{1,255}"
_FORMATS = {
    name: (re.compile(pattern, re.ASCII), expected)
    for name, pattern, expected in (
        ("cgroup_parent", _WORD, "a control group, such as jobs.slice,"),
        ("device_cgroup_rules", r"[acb] (?:\d{1,9}|\*):(?:\d{1,9}|\*) [rwm]{1,3}", "a rule such as c 188:* rw"),
        ("dns_opt", r"[A-Za-z0-9_:.-]{1,64}", "one option of resolv.conf, such as timeout:2,"),
        ("group_add", r"[^:\x00-\x1f]{1,255}", "the name or number of a group"),
        ("net_alias", r"[A-Za-z0-9_-]{1,63}(?:\.[A-Za-z0-9_-]{1,63}){0,63}", "a name such as db or db.internal"),
        ("platform", r"[A-Za-z0-9_.-]{1,32}(?:/[A-Za-z0-9_.-]{1,32}){0,2}", "a platform such as linux/arm64"),
        ("runtime", _WORD, "a runtime such as runc"),
        ("stop_signal", rf"(?i:(?:SIG)?(?:{_SIGNALS}))|[1-9]|[1-5]\d|6[0-4]", "a signal such as SIGQUIT"),
        ("storage_opt", _WORD, "an option such as size"),
        (
            "sysctls",
            rf"(?:net|fs[./]mqueue)[./]{_WORD}|kernel[./](?:msg(?:max|mnb|mni)|sem|shm(?:all|max|mni|_rmid_forced)"
            "|domainname)",
            "a parameter that each container has, such as net.core.somaxconn (set others on the hosts),",
        ),
        ("tmpfs", r"/[^\x00-\x1f]{1,4095}", "a folder such as /run"),
        ("volume_options", r"[a-zA-Z0-9][A-Za-z0-9_.-]{1,254}", "the name of a volume"),
    )
}
"""Each option's pattern and its description for errors. Applies to strings, list entries and map keys."""
_ULIMITS = (
    *("core", "cpu", "data", "fsize", "locks", "memlock", "msgqueue", "nice", "nofile", "nproc", "rss", "rtprio"),
    *("rttime", "sigpending", "stack"),
)
_TMPFS_OPTION = re.compile(
    "|defaults|ro|rw|a?sync|dirsync|remount|(?:no)?(?:suid|dev|exec|mand|atime|diratime|relatime|strictatime)"
    "|r?(?:bind|unbindable|private|shared|slave)|(?:size|mode|uid|gid|nr_inodes|nr_blocks|mpol)=.*"
)


def check_options(launch: LaunchConfig) -> None:
    """Raise RefusedError for options that Docker always rejects, or that would corrupt DNS names or files."""
    for name, (least, most) in RANGES.items():
        value = getattr(launch, name)
        if value and not least <= value <= most and not (value == -1 and name in _UNLIMITED):
            code = "MinLimitExceeded" if value < least else "MaxLimitExceeded"
            bound = f"at least {least}" if value < least else f"at most {most}"
            raise RefusedError(code, f"{_API_NAMES[name]} is {bound}, got {value}", _API_NAMES[name])
    for name in _FORMATS:
        if value := getattr(launch, name):
            _check_texts(name, (value,) if isinstance(value, str) else value)
    _check_ulimits(launch)
    _check_device_requests(launch)
    _check_health_cmd(launch.health_cmd)
    _check_namespaces(launch)
    _check_tmpfs(launch)
    _check_aliases(launch.net_alias)


def is_alias(text: str) -> bool:
    """Whether a text has the form of a name in DNS."""
    return _FORMATS["net_alias"][0].fullmatch(text) is not None


def wrong_format(field: str, expected: str, got: str) -> RefusedError:
    """Build the InvalidFormat error for a field's value."""
    return RefusedError("InvalidFormat", f"expected {expected} in {field}, got {got[:80]!a}", field)


def _check_texts(name: str, texts: Collection[str]) -> None:
    field, (pattern, expected) = _API_NAMES[name], _FORMATS[name]
    if len(texts) > MAX_ENTRIES:
        raise RefusedError("MaxLimitExceeded", f"{field} has at most {MAX_ENTRIES} entries, got {len(texts)}", field)
    for text in sorted(texts):
        if not pattern.fullmatch(text):
            raise wrong_format(field, expected, text)


def _check_ulimits(launch: LaunchConfig) -> None:
    seen = set[str]()
    for each in launch.ulimits:
        if each.name not in _ULIMITS or each.name in seen:
            raise wrong_format("ulimits", f"each of {', '.join(_ULIMITS)} at most once", each.name)
        seen.add(each.name)
        soft, hard = (_LARGEST if value == -1 else value for value in (each.soft, each.hard))
        if not 0 <= soft <= hard <= _LARGEST:
            got = f"{each.name}={each.soft}:{each.hard}"
            raise wrong_format("ulimits", "a soft limit up to the hard one, or -1 for none,", got)


def _check_device_requests(launch: LaunchConfig) -> None:
    for each in launch.device_requests:
        words = (*each.device_ids, *each.capabilities, *each.options, each.driver or "any")
        if max(len(launch.device_requests), len(words)) > MAX_ENTRIES:
            raise RefusedError("MaxLimitExceeded", f"deviceRequests has over {MAX_ENTRIES} entries", "deviceRequests")
        if not 0 <= each.count <= MAX_ENTRIES or (each.count and each.device_ids):
            raise wrong_format("deviceRequests", f"a count up to {MAX_ENTRIES}, or ids but no count,", str(each.count))
        for word in (word for word in words if not re.fullmatch(_WORD, word)):
            raise wrong_format("deviceRequests", "words such as nvidia and gpu", word)


def _check_health_cmd(test: tuple[str, ...]) -> None:
    """Validate `healthCmd`. The error omits the command, which may contain a password."""
    if test and test[0] != "NONE" and (test[0] not in ("CMD", "CMD-SHELL") or len(test) < 2):
        message = "healthCmd is CMD and a program with its arguments, CMD-SHELL and a line, or NONE"
        raise RefusedError("InvalidFormat", message, "healthCmd")


def _check_namespaces(launch: LaunchConfig) -> None:
    if launch.uts == "host" and launch.hostname:
        raise RefusedError("InvalidOption", "with uts host it has the name of its host: leave out hostname", "uts")
    for name in sorted(launch.sysctls):
        field = "network_mode" if name.startswith("net") else "uts" if name.endswith("domainname") else "ipc_mode"
        if getattr(launch, field) == "host":
            message = f"with {_API_NAMES[field]} host, {name[:80]} is a parameter of the host: set it there"
            raise RefusedError("InvalidOption", message, "sysctls")


def _check_tmpfs(launch: LaunchConfig) -> None:
    if not launch.tmpfs:
        return
    taken = {"/", "//", *(posixpath.normpath(each.split(":")[1]) for each in launch.data_volumes if ":" in each)}
    for path in sorted(launch.tmpfs):
        if posixpath.normpath(path) in taken:
            raise wrong_format("tmpfs", "a folder that is neither / nor a volume", path)
        for option in launch.tmpfs[path].split(","):
            if not _TMPFS_OPTION.fullmatch(option):
                raise wrong_format("tmpfs", "options such as size=64m,mode=1777,noexec", option)


def _check_aliases(aliases: Iterable[str]) -> None:
    for alias in aliases:
        if len(alias) > MAX_ALIAS or lowercase(alias) == "rancher-metadata":
            raise wrong_format("netAlias", f"a name of up to {MAX_ALIAS} characters that is not Corral's own", alias)
