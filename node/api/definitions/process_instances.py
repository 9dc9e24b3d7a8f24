"""The API resource `processInstance`: state transitions in progress, for the Processes page of Rancher's UI.

Rancher has a row for each step of its engine.  Here, processes are derived from the states of resources and the tables
in node.api.derived.processes; finished ones are not listed.
"""

from collections.abc import Generator, Iterator, Mapping

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id, parse_id
from node.api.definitions.definition import Definition, Values, define
from node.api.definitions.field_flags import NULLABLE
from node.api.derived.container_states import container_message
from node.api.derived.index import Index
from node.api.derived.processes import PROCESSES
from node.api.derived.rows import ITEMS_PER_CHECKPOINT, digest_id
from node.model import Container, Host, PullTask, Service, Stack, State
from node.plan.conditions import container_state

MAX_NAMED = 5
"""Most hosts named in the `reason` of an unfinished image pull."""


class ProcessInstance(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """A state transition of one resource that is in progress; not an operating system process."""

    environment_id: int
    resource_type: str
    resource_id: str
    name: str
    """The resource type and the transition, such as `service.activate`."""
    since: int | None
    """When the resource entered its current state, in epoch milliseconds; None if unknown."""
    reason: str | None
    """Why it has not finished, if known."""
    is_begun: bool = True
    """False only for a container that has not been given a host yet."""

    @property
    def id(self) -> int:
        """A hash of resource, transition and start time, so that each transition has its own id."""
        return digest_id("process", self.resource_id, self.name, self.since)


def _by_state(type_: str) -> Mapping[str, str]:
    """Return the running process for each state of a state machine."""
    return {state: process.name for process in reversed(PROCESSES[type_]) for state in process.through}


_CONTAINER_PROCESSES = {**_by_state("container"), "requested": "create", "error": "start"}
"""The process for each container state; `error` has one because the host's agent retries a failed container."""
_SERVICE_PROCESSES = _by_state("service")
_STACK_PROCESSES = _by_state("environment")


def process_instances_by_id(index: Index) -> Generator[None, None, dict[int, ProcessInstance]]:
    """Collect all transitions in progress by id, as a generator whose return value is the result.

    It yields now and then, so that the caller can let other tasks run.
    """
    found = {}
    for place, row in enumerate(process_instances(index.state), 1):
        if row is not None:
            found[row.id] = row
        if row is None or place % ITEMS_PER_CHECKPOINT == 0:
            yield
    return found


def process_instances(state: State) -> Iterator[ProcessInstance | None]:
    """Yield all transitions in progress, beginning with those of hosts, since others wait for them.

    None is yielded now and then, so that the caller can let other tasks run.
    """
    for host in state.hosts.values():
        if host.removed is None and not host.up:
            yield _make(host, "host", "reconnect", "the host does not answer")
    for stack in state.stacks.values():
        if (name := _STACK_PROCESSES.get(stack.state)) is not None:
            yield _make(stack, "environment", name, None)
    for service in state.services.values():
        if (name := _SERVICE_PROCESSES.get(service.state)) is not None:
            yield _make(service, "service", name, service.message)
    yield from _of_containers(state)
    yield from _of_pulls(state)


def _of_containers(state: State) -> Iterator[ProcessInstance | None]:
    for place, row in enumerate(state.containers.values(), 1):
        if place % ITEMS_PER_CHECKPOINT == 0:
            yield None
        stage = container_state(row)
        name = "create" if stage == "error" and row.host_id is None else _CONTAINER_PROCESSES.get(stage)
        if name is not None:
            yield _make(row, "instance", name, _why_waiting(state, row, stage))


def _of_pulls(state: State) -> Iterator[ProcessInstance]:
    for task in state.pull_tasks.values():
        if task.finished is None:
            names = [pull.name for pull in task.hosts if pull.status == "pulling"]
            more = ", …" if len(names) > MAX_NAMED else ""
            yield _make(task, "pullTask", "create", f"{', '.join(names[:MAX_NAMED])}{more} pull {task.image}")


def _why_waiting(state: State, row: Container, stage: str) -> str | None:
    host = None if row.host_id is None else state.hosts.get(row.host_id)
    if host is not None and not host.up:
        return f"its host {host.name} does not answer"
    return container_message(row, stage)


def _make(
    row: Host | Stack | Service | Container | PullTask, type_: str, name: str, reason: str | None
) -> ProcessInstance:
    return ProcessInstance(
        environment_id=row.environment_id,
        resource_type=type_,
        resource_id=format_id(type_, row.id) or "",
        name=f"{type_.lower()}.{name}",
        since=row.created if isinstance(row, PullTask) else row.since,
        reason=reason,
        is_begun=not isinstance(row, Container) or row.host_id is not None,
    )


_NONE_ENDED = "always null: finished processes are not listed"


def _find(call: Call, text: str) -> ProcessInstance | None:
    number = parse_id(text)
    return None if number is None else call.index.found(process_instances_by_id).get(number)


def _values(call: Call, row: ProcessInstance) -> Values:
    return {
        "exitReason": row.reason,
        "phase": "STARTED" if row.is_begun else "REQUESTED",
        "processName": row.name,
        "resourceId": row.resource_id,
        "resourceType": row.resource_type,
        "startTime": row.since,
    }


_WORD = define("string", NULLABLE, max_length=128)
PROCESS_INSTANCE = Definition(
    id="processInstance",
    prefix="1pi",
    plural="processInstances",
    fields={
        "endTime": define("date", NULLABLE, max_length=255, description=_NONE_ENDED),
        "exitReason": define("string", NULLABLE, description="why the process has not finished, if known"),
        "id": define("int", NULLABLE),
        "phase": define(
            "string",
            NULLABLE,
            max_length=128,
            description="REQUESTED for a container that has no host yet, otherwise STARTED",
        ),
        "priority": define("int", NULLABLE, max_length=255, description="always null"),
        "processName": _WORD,
        "resourceId": _WORD,
        "resourceType": _WORD,
        "result": define("string", NULLABLE, max_length=128, description=_NONE_ENDED),
        "runningProcessServerId": define("string", NULLABLE, max_length=128, description="always null"),
        "startProcessServerId": define("string", NULLABLE, max_length=128, description="always null"),
        "startTime": define(
            "date",
            NULLABLE,
            max_length=255,
            description="when the resource entered its current state; null if unknown",
        ),
    },
    acl={"admin": "r"},
    keeps_admin_rights=True,
    rows=lambda call: process_instances(call.state),
    find=_find,
    prepare=lambda call, text: call.index.precompute(process_instances_by_id),
    may_see=lambda call, row: call.owns(row.environment_id),
    values=_values,
)
