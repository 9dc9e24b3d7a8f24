"""The API resource `pullTask`, which pre-pulls an image on hosts.

It serves `rancher-compose pull` and `up --pull` (docs/reference/api.md, "Clients of Rancher").
"""

from node.api.calls.call import Call
from node.api.definitions.common import (
    DEFAULT_PROCESSES,
    DEFAULT_STATES,
    account_of,
    common_fields,
    common_values,
    environment_for_new,
    find_in,
    may_see_owned,
    rows_of,
    unavailable_actions,
)
from node.api.definitions.definition import Creation, Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, REQUIRED
from node.commands import CreatePullTask
from node.model import HostPull, PullTask
from node.state.confinement import allows_host_privileges

_WHY = "a pull ends by itself once every host is done, and is forgotten a while later"
_TEXTS = {"pulling": "Pulling", "done": "Done"}
"""The texts that rancher-compose expects; it takes all others for failures."""


def _text(pull: HostPull) -> str:
    return _TEXTS.get(pull.status) or pull.message or "failed"


def _warnings(row: PullTask) -> str | None:
    return (
        "; ".join(f"{pull.name}: {pull.message}" for pull in row.hosts if pull.status == "done" and pull.message)
        or None
    )


def _values(call: Call, row: PullTask) -> Values:
    ended = sum(pull.status != "pulling" for pull in row.hosts)
    message = f"{ended} of {len(row.hosts)} hosts are done" if row.finished is None else _warnings(row)
    state = "activating" if row.finished is None else "active"
    return {
        **common_values(row, kind="pullTask", owner=row.environment_id, state=state, message=message),
        "image": row.image,
        "imageDigests": {pull.name: pull.build.text for pull in row.hosts if pull.build is not None},
        "imageIds": {pull.name: pull.build.id for pull in row.hosts if pull.build is not None},
        "labels": row.labels,
        "mode": row.mode,
        "status": {pull.name: _text(pull) for pull in row.hosts},
    }


def _create(call: Call, data: Input) -> Creation:
    environment = call.state.environments[environment_for_new(call)]
    command = CreatePullTask(
        uuid=call.new_uuid(),
        environment_id=environment.id,
        image=data["image"],
        labels=data.get("labels") or {},
        mode=data["mode"],
        name=data.get("name"),
        description=data.get("description"),
        spares_host_login=call.caller.kind != "admin" and not allows_host_privileges(call.state, environment),
    )
    return Creation(command)


PULL_TASK = Definition(
    id="pullTask",
    prefix="1go",
    plural="pullTasks",
    fields={
        **common_fields(DEFAULT_STATES),
        "image": define("string", CREATE | REQUIRED, is_filter=False),
        "imageDigests": define(
            "map[string]", description="the digest of the pulled image, or else its id, by host name"
        ),
        "imageIds": define("map[string]", description="the id of the pulled image, by host name"),
        "labels": define("map[string]", CREATE),
        "mode": define("enum", CREATE | REQUIRED, default="all", options=("all", "cached"), is_filter=False),
        "status": define("map[string]"),
    },
    links=(Relationship("account", "project", account_of),),
    actions=unavailable_actions("genericObject", _WHY, *DEFAULT_PROCESSES),
    acl={"admin": "cr", "project": "cr"},
    rows=rows_of("pull_tasks"),
    find=find_in("pull_tasks"),
    may_see=may_see_owned,
    values=_values,
    create=_create,
)
