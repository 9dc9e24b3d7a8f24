"""Size limits for a single row of any type, since planners, hosts and the API process a whole row in one step.

A *value* is an entry of a list or map, at any depth. New types and fields are counted automatically. Real services have
up to 120 values, 15 labels and 180 characters of scheduler rules.
"""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

import msgspec

from node.commands import (
    AdvanceRelease,
    ChangeStackUpgrade,
    ReportVolumeMove,
    ReportVolumeTask,
    RollBackFailedUpgrade,
    RollBackUpgrade,
    UpgradeService,
)
from node.model import (
    Container,
    EnvironmentKey,
    GitSource,
    History,
    Host,
    PullTask,
    RefusedError,
    Service,
    ServiceConfig,
    ServiceLink,
    Stack,
    Standby,
)
from node.state.resources.published import wanted_ports
from node.state.rules.affinity import RULE_PREFIX
from node.state.rules.configs import MAX_LABEL
from node.state.units import launches_of

MAX_VALUES = 4096
MAX_LABELS = 512
MAX_RULES = 4096
"""Maximum total characters of a row's scheduler affinity labels."""
MAX_VOLUMES = 128
"""Maximum volumes of a row; like labels, each is indexed for each container."""
MAX_NON_ASCII = 4096
"""Maximum total length of those labels of a row that contain a non-ASCII character.

The scheduler converts all labels of each container to lower case, which takes about 50 times longer for such text.
"""
MAX_VOLUMES_FROM = 64
"""Maximum `volumes_from` entries of a service with its sidekicks.

Hosts resolve each entry for each container. Without duplicates, the largest unit has 55.
"""

MAX_HOST_SEARCHES = 20_000
"""The largest product of the cluster's hosts and the searches for free host ports that one deployment requires.

A service needs one search for each host address to which it binds ports, and one more if it lets the cluster choose a
public port without naming an address.
"""
MAX_ROUTES = 500
"""Most routing rules of load balancers that one deployment sets."""
MAX_DEPENDENCY_STEPS = 40_000
"""Most dependencies that the checks for cycles follow in one deployment: all that each changed service reaches."""

WRITTEN_BY_CLUSTER: Mapping[type[Any], frozenset[str]] = {
    Container: frozenset({"anonymous_volumes", "health", "ports", "seen", "volume_ids"}),
    EnvironmentKey: frozenset({"copies"}),
    GitSource: frozenset({"deployments"}),
    Host: frozenset(
        {
            "facts",
            "holds",
            "outdated_volumes",
            "volume_moves",
        }
    ),
    PullTask: frozenset({"hosts"}),
    Service: frozenset({"builds", "launch_history", "retained", "runs", "skip_dependencies", "upgrade"}),
    Stack: frozenset({"previous", "redeploy", "releases", "warnings"}),
    Standby: frozenset({"copy", "snapshots"}),
}
"""Row type → fields that are exempt from the limits.

They hold reports of hosts, or copies of data that was already counted. Their command handlers limit their size.
"""

_RESTORING = (
    AdvanceRelease,
    ChangeStackUpgrade,
    ReportVolumeMove,
    ReportVolumeTask,
    RollBackFailedUpgrade,
    RollBackUpgrade,
)
"""Commands that bring back an earlier config, or pin a rescued service to its new host."""
_NESTED = (dict, list, tuple, msgspec.Struct)


class RowSize(NamedTuple):
    """The size of a row: its numbers of values, labels and volumes, and the characters of two kinds of label."""

    values: int = 0
    labels: int = 0
    rules: int = 0
    """Characters of affinity rules."""
    volumes: int = 0
    non_ascii: int = 0
    """Characters of the labels that are not pure ASCII."""
    volumes_from: int = 0


BOUNDS = RowSize(MAX_VALUES, MAX_LABELS, MAX_RULES, MAX_VOLUMES, MAX_NON_ASCII, MAX_VOLUMES_FROM)
_REFUSALS = (
    ("entries in all its lists and maps", "put long lists into a file of the image or into a secret", None),
    ("labels", "leave some out", "labels"),
    ("characters of scheduler rules", "give the hosts or containers one label, and name that", "labels"),
    ("volumes", "mount a folder that has several of them", "dataVolumes"),
    ("characters in labels that are not pure ASCII", "put long texts into a file or a secret", "labels"),
    ("entries in volumes_from", "name each container once", "dataVolumesFromLaunchConfigs"),
)


def check_bounds(command: msgspec.Struct, changed: Iterable[tuple[Any, Any]]) -> None:
    """Raise RefusedError if `command` has made a row grow beyond BOUNDS.

    `changed` holds an (old, new) pair for each written row. A row that predates the limits may keep its size.
    Rollbacks, rescues and the containers of services are exempt, since they only copy what such a row holds. Histories
    have their own limits.
    """
    for old, new in () if isinstance(command, _RESTORING) else changed:
        if new is None or isinstance(new, History) or (isinstance(new, Container) and new.service_id is not None):
            continue
        if old is not None and all(getattr(old, name, None) is value for name, value in _counted(new)):
            continue
        for place, has in enumerate(size_of(new)):
            if has > BOUNDS[place] and (old is None or has > size_of(old)[place]):
                what, remedy, field = _REFUSALS[place]
                who = (getattr(new, "name", None) or "it")[:MAX_LABEL]
                parts = ", sidekicks included" if getattr(new, "sidekicks", ()) else ""
                message = f"{who} would have {has} {what}{parts}, and may have {BOUNDS[place]}: {remedy}"
                raise RefusedError("MaxLimitExceeded", message, field)


def size_of(row: msgspec.Struct) -> RowSize:
    """Count what users have put into a row."""
    values = labels = rules = volumes = non_ascii = volumes_from = 0
    waiting: list[Any] = [row]
    while waiting:
        each = waiting.pop()
        if isinstance(each, msgspec.Struct):
            own: Mapping[str, str] = getattr(each, "labels", None) or {}
            labels += len(own)
            rules += sum(len(name) + len(value) for name, value in own.items() if name.startswith(RULE_PREFIX))
            non_ascii += sum(len(name + value) for name, value in own.items() if not (name + value).isascii())
            volumes += len(getattr(each, "data_volumes", ()))
            volumes_from += len(getattr(each, "data_volumes_from_launch_configs", ()))
            waiting += [value for _, value in _counted(each)]
        else:
            values += len(each)
            if isinstance(each, tuple) and each and isinstance(each[0], ServiceLink):
                continue  # They hold nothing, and one command may write all links of an environment.
            waiting += [one for one in (each.values() if isinstance(each, dict) else each) if isinstance(one, _NESTED)]
    return RowSize(values, labels, rules, volumes, non_ascii, volumes_from)


def _counted(record: msgspec.Struct) -> list[tuple[str, Any]]:
    """Return the fields that count and are not empty, by name."""
    skipped = WRITTEN_BY_CLUSTER.get(type(record), ())
    fields = zip(record.__struct_fields__, msgspec.structs.astuple(record), strict=True)
    return [(name, value) for name, value in fields if value and isinstance(value, _NESTED) and name not in skipped]


def count_port_searches(service: ServiceConfig | UpgradeService) -> int:
    """Return how many searches for free host ports a service needs."""
    ports = [wanted_ports(each) for each in launches_of(service.launch, service.sidekicks)]
    return sum(len({port.bind for port in own if port.bind or port.public is None}) for own in ports)
