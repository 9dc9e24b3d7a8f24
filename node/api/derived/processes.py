"""The state machines of the v1 API's resources, as tables of transitions, which Rancher calls processes.

Clients poll for these state names.  Transitions that Corral does not support are listed with the reason that the API
gives for refusing them.  The tables only describe; node.state and the planners make the transitions.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

NO_WAY_BACK = "a rollback runs to its end, or until the next upgrade"
"""The reason that the API gives for refusing `cancelrollback`."""
_HEALTH = "the hosts that check a container set its health"
_ENGINE = "a step of Rancher's process engine that no client asks for"
_MACHINES = "a physicalHost only shows a host: create a machine, or run the command of a registrationToken"
_UNFINISHED = "upgrading canceling-upgrade canceled-upgrade upgraded"
_UPGRADES = f"{_UNFINISHED} rolling-back finishing-upgrade"
"""The states of a stack while some of its services are upgraded."""


@dataclass(frozen=True, slots=True)
class Process:
    """One state transition of a resource type, such as `activate`; Rancher calls it a process."""

    name: str
    start: tuple[str, ...]
    """The states in which the transition can begin."""
    through: tuple[str, ...]
    """The states that the resource has while the transition runs; its API field `transitioning` is then `yes`."""
    done: tuple[str, ...]
    """The states in which the transition can end."""
    later: str | None = None
    """Why Corral does not support the process; None if it does."""


def _parse_processes(*rows: tuple[str, ...]) -> tuple[Process, ...]:
    """Parse rows of words: name, start, through, done, and perhaps the reason why it is not supported."""
    return tuple(
        Process(
            row[0],
            start=tuple(row[1].split()),
            through=tuple(row[2].split()),
            done=tuple(row[3].split()),
            later=row[4] if len(row) > 4 else None,
        )
        for row in rows
    )


_DEFAULT = _parse_processes(
    ("create", "requested", "registering", "inactive"),
    ("activate", "inactive registering", "activating", "active"),
    ("deactivate", "active", "deactivating", "inactive"),
    ("update", "active inactive", "updating-active updating-inactive", "active inactive"),
    ("remove", "inactive requested registering updating-active updating-inactive", "removing", "removed"),
    ("purge", "removed", "purging", "purged", _ENGINE),
    ("restore", "removed", "restoring", "inactive", _ENGINE),
)
_CREDENTIAL = tuple(process for process in _DEFAULT if process.name != "restore")
_PROJECT = tuple(
    replace(process, start=("active", *process.start)) if process.name == "remove" else process for process in _DEFAULT
)
_DERIVED = tuple(replace(process, later="follows from its host or its containers") for process in _DEFAULT)

PROCESSES: Mapping[str, tuple[Process, ...]] = {
    "project": _PROJECT,
    "host": _DEFAULT,
    "apiKey": _CREDENTIAL,
    "registrationToken": _CREDENTIAL,
    "port": _DERIVED,
    "network": _DERIVED,
    "storagePool": _DERIVED,
    "registry": _DEFAULT,
    "registryCredential": _CREDENTIAL,
    "certificate": _parse_processes(
        ("create", "requested", "activating", "active"),
        ("update", "active", "updating-active", "active"),
        ("remove", "active", "removing", "removed"),
    ),
    "volume": tuple(replace(process, later=None) if process.name == "remove" else process for process in _DERIVED),
    "container": _parse_processes(
        ("create", "requested", "creating", "starting stopped"),
        ("start", "stopped error", "starting", "running"),
        ("stop", "running paused starting restarting creating requested", "stopping", "stopped"),
        ("kill", "running paused restarting stopping", "stopping", "stopped"),
        ("restart", "running paused", "restarting", "running"),
        ("update", "running paused stopped error", "updating-running updating-stopped", "running stopped"),
        ("error", "creating starting", "erroring", "error"),
        ("remove", "stopped error requested creating updating-running updating-stopped", "removing", "removed"),
        ("migrate", "running", "migrating", "running"),
        ("updatehealthy", "running", "updating-running", "running", _HEALTH),
        ("updateunhealthy", "running", "updating-running", "running", _HEALTH),
        ("updatereinitializing", "running", "updating-running", "running", _HEALTH),
        ("purge", "removed", "purging", "purged", _ENGINE),
        ("restore", "removed", "restoring", "stopped", _ENGINE),
    ),
    "environment": _parse_processes(
        ("create", "requested", "activating", "active"),
        ("update", f"active {_UPGRADES}", "updating-active", "active"),
        ("upgrade", f"active {_UNFINISHED}", "upgrading", "upgraded"),
        ("cancelupgrade", "upgrading", "canceling-upgrade", "canceled-upgrade"),
        ("continueupgrade", "canceled-upgrade", "upgrading", "upgraded"),
        ("rollback", "upgraded canceled-upgrade upgrading canceling-upgrade", "rolling-back", "active"),
        ("cancelrollback", "rolling-back", "canceling-rollback", "canceled-upgrade", NO_WAY_BACK),
        ("finishupgrade", "upgraded canceled-upgrade", "finishing-upgrade", "active"),
        ("error", "activating upgrading", "erroring", "error", _ENGINE),
        ("remove", f"active error requested updating-active {_UPGRADES}", "removing", "removed"),
    ),
    "service": _parse_processes(
        ("create", "requested", "registering", "inactive"),
        ("activate", "inactive", "activating", "active"),
        (
            "update",
            "active inactive activating deactivating updating-active updating-inactive upgraded canceled-upgrade "
            "canceled-rollback requested registering restarting upgrading rolling-back canceling-upgrade "
            "canceling-rollback finishing-upgrade",
            "updating-active updating-inactive",
            "active inactive",
        ),
        ("deactivate", "active activating updating-active restarting", "deactivating", "inactive"),
        ("restart", "active", "restarting", "active"),
        (
            "upgrade",
            f"active inactive activating updating-active restarting rolling-back {_UNFINISHED}",
            "upgrading",
            "upgraded",
        ),
        ("cancelupgrade", "upgrading", "canceling-upgrade", "canceled-upgrade"),
        ("continueupgrade", "canceled-upgrade", "upgrading", "upgraded"),
        ("rollback", "upgraded canceled-upgrade upgrading canceling-upgrade", "rolling-back", "active"),
        ("cancelrollback", "rolling-back", "canceling-rollback", "canceled-rollback", NO_WAY_BACK),
        ("finishupgrade", "upgraded canceled-upgrade canceled-rollback", "finishing-upgrade", "active"),
        (
            "remove",
            "active inactive activating deactivating updating-active updating-inactive upgraded canceled-upgrade "
            "canceled-rollback requested registering restarting upgrading rolling-back canceling-upgrade "
            "canceling-rollback finishing-upgrade",
            "removing",
            "removed",
        ),
    ),
    "serviceExposeMap": _parse_processes(
        ("create", "requested", "activating", "active"),
        ("remove", "active activating requested", "removing", "removed"),
    ),
    "serviceConsumeMap": _parse_processes(
        ("create", "requested", "activating", "active"),
        ("remove", "active activating requested", "removing", "removed"),
    ),
    "physicalHost": _parse_processes(
        ("create", "requested", "creating", "created", _MACHINES),
        ("bootstrap", "created", "bootstrapping", "active", _MACHINES),
        ("update", "active", "updating", "active", _MACHINES),
        ("error", "creating bootstrapping", "erroring", "error", _MACHINES),
        ("remove", "active created error", "removing", "removed", _MACHINES),
    ),
    "snapshot": _parse_processes(
        ("create", "requested", "creating", "created", "snapshots of volumes are not built"),
        ("backup", "created", "backing-up", "backed-up", "snapshots of volumes are not built"),
        ("remove", "created backed-up", "removing", "removed", "snapshots of volumes are not built"),
    ),
}
"""The processes of each resource type."""


def start_states(type_: str, name: str) -> frozenset[str]:
    """Return the states in which a resource of the API type `type_` can begin the transition `name`."""
    return next(frozenset(process.start) for process in PROCESSES[type_] if process.name == name)
