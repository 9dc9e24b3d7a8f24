"""Command handlers for pull tasks, which make hosts pull an image in advance."""

import re
from typing import Literal

import msgspec

from node.commands import CreatePullTask, GiveUpPull, ReportPull
from node.model import Done, Host, HostPull, ImageBuild, PullTask, RefusedError
from node.state.handlers import handles
from node.state.rules.affinity import allows_host
from node.state.rules.configs import check_image_name
from node.state.tables.environments import live_environment
from node.state.tables.hosts import host_by_node
from node.state.txn import Txn

MAX_PULLS = 256
"""Maximum number of pull tasks per environment; clients request as many at once as a stack has images."""
MAX_IMAGE = 512
"""Maximum length of an image reference, in characters."""
MAX_LABELS = 64 * 1024
"""Maximum total length of the names and values of a task's labels, in characters."""
MAX_ERROR = 1000
"""Length at which a host's error or warning is cut, in characters."""
_IMAGE = re.compile(r"[^\s\x00-\x1f\x7f]+\Z")


@handles(CreatePullTask)
def create_pull_task(txn: Txn, command: CreatePullTask) -> Done:
    """Start a pull on the environment's active hosts that match the affinity rules in `command.labels`.

    A host that is down is skipped, and pulls the image later if it needs it.
    """
    live_environment(txn, command.environment_id)
    if len(command.image) > MAX_IMAGE or not _IMAGE.match(command.image):
        raise RefusedError("InvalidFormat", f"{command.image[:60]!a} is no image, such as nginx:1.30-alpine", "image")
    check_image_name(command.image, "image")
    if sum(len(name) + len(value) for name, value in command.labels.items()) > MAX_LABELS:
        raise RefusedError("MaxLengthExceeded", f"the labels have more than {MAX_LABELS} characters", "labels")
    _make_room(txn, command.environment_id)
    hosts = tuple(
        HostPull(host_id=host.id, name=host.name)
        for host in txn.table(Host).values()
        if host.environment_id == command.environment_id
        and host.state == "active"
        and host.up
        and allows_host(command.labels, host.rule_labels)
    )
    row = txn.new_row(PullTask, command, hosts=hosts, finished=None if hosts else txn.at)
    txn.put(row)
    return Done("pullTask", row.id)


def _make_room(txn: Txn, environment_id: int) -> None:
    """Drop the oldest finished pull if there are MAX_PULLS; refuse if none is finished."""
    rows = [row for row in txn.table(PullTask).values() if row.environment_id == environment_id]
    if len(rows) < MAX_PULLS:
        return
    oldest_finished = min((row.id for row in rows if row.finished is not None), default=None)
    if oldest_finished is None:
        raise RefusedError(
            "MaxLimitExceeded", f"{MAX_PULLS} images are being pulled: wait until some are done", "image"
        )
    txn.drop(PullTask, oldest_finished)


@handles(ReportPull)
def report_pull(txn: Txn, command: ReportPull) -> Done:
    """Record the outcome of one host's pull. The task is finished when no host is pulling any more."""
    host = host_by_node(txn, command.node)
    build = command.build if command.build is not None and command.build.is_valid else None
    return _finish_host_pull(txn, command.id, host.id, command.error, command.warning, build=build)


@handles(GiveUpPull)
def give_up_pull(txn: Txn, command: GiveUpPull) -> Done:
    """Mark one host's pull as failed without waiting for its report."""
    return _finish_host_pull(txn, command.id, command.host_id, command.why)


def _finish_host_pull(
    txn: Txn,
    task_id: int,
    host_id: int,
    error: str | None,
    warning: str | None = None,
    *,
    build: ImageBuild | None = None,
) -> Done:
    row = txn.table(PullTask).get(task_id)
    pull = None if row is None else next((each for each in row.hosts if each.host_id == host_id), None)
    if row is None or pull is None:
        raise RefusedError("Not Found", f"host 1h{host_id} has no image to pull for task 1go{task_id}")
    if pull.status != "pulling":
        raise RefusedError("Conflict", f"the pull of {row.image} on {pull.name} is over already")
    message = error or warning
    status: Literal["done", "failed"] = "done" if error is None else "failed"
    ended = msgspec.structs.replace(pull, status=status, message=message and message[:MAX_ERROR], build=build)
    hosts = tuple(ended if each is pull else each for each in row.hosts)
    is_over = all(each.status != "pulling" for each in hosts)
    txn.put(msgspec.structs.replace(row, hosts=hosts, finished=txn.at if is_over else None))
    return Done("pullTask", row.id)
