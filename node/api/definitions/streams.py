"""API actions and links that grant access to websockets: exec, stats, and a host's Docker (for logs, see logs.py).

Nothing is stored.  They return a ticket, a signed token whose claims say what it gives access to; some claims are for
Rancher's clients, others for our own websocket handlers (docs/reference/api.md, "Logs, exec, stats and Docker").
"""

from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from node.api.calls.call import Call
from node.api.definitions.definition import Action, Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED
from node.api.derived.index import Index
from node.auth import tickets
from node.auth.access import Caller, confinement_of, effective_role, reauthenticate
from node.http.server.errors import ApiError
from node.model import Container, Host, State, Table
from node.peers.stream_messages import Attach, CopyFiles, ReachPort
from node.plan import docker_access
from node.state.tables.members import roles_in

EXEC, STATS, DOCKER, PROXY = "exec", "stats", "dockersocket", "proxy"
"""The names of ticket claims; each grants one kind of connection."""
REQUEST = "Request"
"""The key inside the EXEC claim that holds an attach, copy or port-forward request instead of a command."""
OVERRIDES = "Overrides"
"""The key inside the EXEC claim that holds the user, working directory and variables of a command, if it has any."""
HOLDER = "holder"
"""The claim that says who got the ticket, and in which environment."""

CONTAINER_EXEC = Definition(
    id="containerExec",
    plural="containerExecs",
    fields={
        "attachStdin": define("boolean", CREATE, default=True),
        "attachStdout": define(
            "boolean", CREATE, default=True, description="with `attachStdin` and `tty` off too, the command is detached"
        ),
        "command": define("array[string]", CREATE | REQUIRED, is_private=True),
        "environment": define("map[string]", CREATE | NULLABLE, is_private=True),
        "tty": define("boolean", CREATE, default=True),
        "user": define("string", CREATE | NULLABLE, max_length=255),
        "workingDir": define("string", CREATE | NULLABLE, max_length=4096),
    },
    acl={"admin": "c", "project": "c"},
)
"""The request body of `execute`, which runs a command in a container."""
CONTAINER_PROXY = Definition(
    id="containerProxy",
    plural="containerProxys",
    fields={
        "port": define("int", CREATE | NULLABLE, default=80, min=0),
        "scheme": define(
            "enum",
            CREATE,
            default="http",
            options=("http", "https"),
            later="the certificate of a container cannot be verified",
        ),
    },
    acl={"admin": "c", "project": "c"},
)
"""The request body of `proxy`, which grants HTTP access to a container's port through the API."""
CONTAINER_COPY = Definition(
    id="containerCopy",
    plural="containerCopies",
    fields={
        "mode": define("enum", CREATE | REQUIRED, options=("stat", "read", "write")),
        "path": define("string", CREATE | REQUIRED, min_length=1, max_length=4096),
    },
    acl={"admin": "c", "project": "c"},
)
"""The request body of `copy`, which reads or writes a container's files as a tar archive."""
CONTAINER_FORWARD = Definition(
    id="containerForward",
    plural="containerForwards",
    fields={"port": define("int", CREATE | REQUIRED, min=1, max=65535)},
    acl={"admin": "c", "project": "c"},
)
"""The request body of `forward`, which connects a websocket to a container's port."""


class SocketAccess(msgspec.Struct, frozen=True):
    """A grant of access to a websocket: the path to connect to, and the claims of its ticket."""

    path: str
    claims: Mapping[str, Any]
    is_socket: bool = True
    """False for the container proxy, whose URL is plain HTTP(S) instead of a websocket."""
    longest: str = "command"
    """The request field that the error names if the ticket turns out too long."""
    environment_id: int | None = None
    """The environment in which the ticket's holder must keep a role, if that is not the scope of the call."""
    id: None = None
    """Always None: a grant is not stored, so it has no resource id."""


def _access_values(call: Call, row: SocketAccess) -> Values:
    holder = {"caller": msgspec.to_builtins(call.caller), "environmentId": row.environment_id or call.scope}
    token = tickets.issue(call.keys, {**row.claims, HOLDER: holder}, call.now)
    if len(token) > tickets.MAX_TOKEN_CHARS:
        raise ApiError("MaxLengthExceeded", f"the {row.longest} is too long for a ticket", field=row.longest)
    # `https` becomes `wss`.
    base = call.urls.base.replace("http", "ws", 1) if row.is_socket else call.urls.base
    return {"url": f"{base}/v1/{row.path}", "token": token, "state": None}


def _access(name: str, plural: str) -> Definition:
    return Definition(
        id=name,
        plural=plural,
        fields={"token": define("string"), "url": define("string")},
        acl={"admin": "r", "project": "r"},
        values=_access_values,
        is_ephemeral=True,
    )


HOST_ACCESS = _access("hostAccess", "hostAccesses")
"""The response type of these actions: the `url` to connect to, and the ticket as `token`."""
STATS_ACCESS = _access("statsAccess", "statsAccesses")
"""Like HOST_ACCESS, for the stats links."""

SUBSCRIBE = Definition(
    id="subscribe",
    plural="subscribe",
    fields={"eventNames": define("array[string]", CREATE, min_length=1, valid_chars="*._0-9a-zA-Z;=")},
    acl={"admin": "r", "project": "r"},
    is_socket=True,
)
"""The schema entry from which clients learn the URL of the event websocket (node.api.sockets.subscribe)."""


def claims_of(call: Call, row: Container) -> dict[str, Any]:
    """Return the claims that every ticket for a container has."""
    host = call.state.hosts.get(row.host_id or 0)
    return {"containerId": row.id, "environmentId": row.environment_id, "hostUuid": host.uuid if host else None}


def _exec(call: Call, row: Container, data: Input) -> SocketAccess:
    if not data["command"]:
        raise ApiError("MinLengthExceeded", "a command has at least one word", field="command")
    claim = {
        "AttachStdin": data["attachStdin"],
        "AttachStdout": data["attachStdout"],
        "Tty": data["tty"],
        "Cmd": data["command"],
        "Container": row.seen.external_id,
    }
    given = {"user": data.get("user"), "working_dir": data.get("workingDir"), "environment": data.get("environment")}
    if overrides := {name: value for name, value in given.items() if value}:
        claim[OVERRIDES] = overrides
    return SocketAccess("exec/", {**claims_of(call, row), EXEC: claim})


def _proxy(call: Call, row: Container, data: Input) -> SocketAccess:
    port = 80 if data.get("port") is None else data["port"]
    if not 1 <= port <= 65535:
        raise ApiError("MaxLimitExceeded", f"{port} is no port: expected 1 to 65535", field="port")
    claim = {"Container": row.seen.external_id, "address": f"{row.address}:{port}", "port": port, "scheme": "http"}
    return SocketAccess("container-proxy", {**claims_of(call, row), PROXY: claim}, is_socket=False)


def exists_in_docker(call: Call, row: Container) -> bool:
    """Return whether the container has a host, and that host has reported a Docker id for it."""
    return row.seen.external_id is not None and row.host_id is not None


def _like_exec(name: str, states: frozenset[str], input: str | None, request: Callable[[int, Input], Any]) -> Action:
    """Define an action whose stream goes over the websocket of commands."""

    def access(call: Call, row: Container, data: Input) -> SocketAccess:
        claim = {REQUEST: msgspec.to_builtins(request(row.id, data))}
        return SocketAccess("exec/", {**claims_of(call, row), EXEC: claim}, longest="path")

    def when(call: Call, row: Container) -> bool:
        return exists_in_docker(call, row) and (name != "forward" or bool(row.address))

    return Action(name, states, input=input, output="hostAccess", access=access, when=when, status=200)


_RUNS, _MADE = frozenset({"running"}), frozenset({"running", "stopped"})
CONTAINER_STREAMS = (
    _like_exec("attach", _MADE, None, lambda row_id, data: Attach(row_id)),
    _like_exec("copy", _MADE, "containerCopy", lambda row_id, data: CopyFiles(row_id, data["path"], data["mode"])),
    _like_exec("forward", _RUNS, "containerForward", lambda row_id, data: ReachPort(row_id, data["port"])),
    Action(
        "execute",
        frozenset({"running"}),
        input="containerExec",
        output="hostAccess",
        access=_exec,
        when=exists_in_docker,
    ),
    Action(
        "proxy",
        frozenset({"running"}),
        input="containerProxy",
        output="hostAccess",
        access=_proxy,
        when=lambda call, row: row.address is not None and row.host_id is not None,
        status=200,
    ),
)
"""The container actions that return a ticket."""


def holder_of(state: State, claims: Mapping[str, Any], now_ms: int) -> Caller:
    """Return the holder of a ticket with the rights that it has now; ANONYMOUS if its credentials have ended."""
    return reauthenticate(msgspec.convert(claims[HOLDER]["caller"], Caller), state, now_ms)


def why_access_lost(state: State, claims: Mapping[str, Any], now_ms: int) -> str | None:
    """Return why the holder of a ticket may no longer use the ticket's connection; None if access is still allowed.

    `claims` are the ticket's claims.  The holder's credentials and role are checked again, against `state` at the time
    `now_ms` (epoch milliseconds).
    """
    holder, caller = claims[HOLDER], holder_of(state, claims, now_ms)
    stats = claims.get(STATS, {})
    # An environment itself is read outside of all scopes.
    environment_id = stats["id"] if stats.get("kind") == "project" else holder["environmentId"]
    if caller.kind == "anonymous":
        return "your session, key or account has ended"
    role = effective_role(caller, state, environment_id)
    # Readonly members may read logs and stats.
    if role is None or (role == "readonly" and (EXEC in claims or PROXY in claims)):
        return "you have lost your rights in this environment"
    return None


def why_no_shell(index: Index, claims: Mapping[str, Any], now_ms: int) -> str | None:
    """Return why a ticket's holder may no longer exec in the ticket's container, or None if that is still allowed.

    Only a restricted or confined holder is ever refused, and only if the container has become read-only for it.
    """
    state, environment_id = index.state, claims[HOLDER]["environmentId"]
    caller, row = holder_of(state, claims, now_ms), state.containers.get(claims["containerId"])
    if effective_role(caller, state, environment_id) == "restricted" and index.protection.why_read_only(state, row):
        return "it can influence a host now, or your role has become restricted: ask an owner or a member"
    confinement = confinement_of(caller, state, environment_id)
    if confinement is not None and index.why_confined(confinement, row):
        return "it can influence a host, and you have no privileges on hosts: ask an administrator"
    return None


_OWNERS = "a host's Docker is root there: only owners of the environment and administrators may talk to it"


def why_no_docker(state: State, caller: Caller, host: Host | None) -> str | None:
    """Return why `caller` may not connect to the Docker API of `host`, or None if that is allowed."""
    if host is None or host.removed is not None:
        return "the host is gone"
    if not docker_access.is_docker_open(state):
        return f"the setting {docker_access.SETTING} is off"
    if caller.kind == "admin":
        return None
    is_owner = caller.account_id is not None and "owner" in roles_in(state, caller.account_id, host.environment_id)
    if not is_owner:
        return _OWNERS
    confinement = confinement_of(caller, state, host.environment_id)
    return None if confinement is None else "a host's Docker needs privileges on hosts: ask an administrator"


def _why_forbidden(call: Call, row: Host) -> str | None:
    if call.is_viewed and call.role not in ("admin", "owner", "superadmin"):
        return _OWNERS
    return why_no_docker(call.state, call.caller, row)


def _docker(call: Call, row: Host, data: Input) -> SocketAccess:
    claim = {"hostId": row.id, "caller": msgspec.to_builtins(call.caller)}
    return SocketAccess("dockersocket/", {"hostUuid": row.uuid, DOCKER: claim})


HOST_STREAMS = (
    Action(
        "dockersocket",
        frozenset({"active", "inactive"}),
        output="hostAccess",
        access=_docker,
        why_forbidden=_why_forbidden,
        status=200,
    ),
)
"""The host action `dockersocket`, which returns a ticket for a websocket to the host's Docker API."""


def _stats(path: str, kind: str, what: str) -> Callable[[Call, Any], SocketAccess | None]:
    """Return a `follow` function for stats; which containers or hosts they cover is determined while connected."""

    def follow(call: Call, row: Any) -> SocketAccess | None:
        end = row.seen.external_id or "" if isinstance(row, Container) else ""
        return SocketAccess(f"{path}{end}", {STATS: {"kind": kind, "id": row.id, "of": what}}) if _exists(row) else None

    return follow


def _exists(row: Any) -> bool:
    return getattr(row, "removed", None) is None


def _links(kind: str, **paths: tuple[str, str]) -> tuple[Relationship, ...]:
    return tuple(
        Relationship(name, "statsAccess", _stats(path, kind, what), exists=_exists)
        for name, (path, what) in paths.items()
    )


CONTAINER_LINKS = _links("container", stats=("stats/", "containers"), containerStats=("containerstats/", "containers"))
"""The links to a container's stats websockets; the following constants do the same for other types."""
SERVICE_LINKS = _links(
    "service", stats=("stats/service", "containers"), containerStats=("containerstats/service", "containers")
)
HOST_LINKS = _links(
    "host",
    stats=("stats/", "hosts"),
    hostStats=("hoststats/", "hosts"),
    containerStats=("containerstats/", "containers"),
)
PROJECT_LINKS = _links("project", stats=("stats/project", "hosts"), hostStats=("hoststats/project", "hosts"))

_TABLES: Mapping[str, Table] = {
    "container": "containers",
    "host": "hosts",
    "project": "environments",
    "service": "services",
}


def stats_subject_exists(state: State, claim: Mapping[str, Any]) -> bool:
    """Return whether the container, service, host or environment in a ticket's STATS `claim` still exists."""
    row = getattr(state, _TABLES[str(claim.get("kind"))]).get(claim.get("id"))
    return row is not None and row.removed is None


def find_stats_sources(state: State, claim: Mapping[str, Any]) -> dict[int, tuple[tuple[int, ...], bool]]:
    """Return the hosts that must be asked for the stats that a ticket's STATS `claim` covers.

    The result maps each host id to a pair: the ids of the containers whose stats are wanted from that host, and whether
    the stats of the host itself are wanted.
    """
    kind, row_id = claim.get("kind"), claim.get("id")
    if claim.get("of") == "hosts":
        return {
            host.id: ((), True)
            for host in state.hosts.values()
            if host.removed is None and row_id == (host.id if kind == "host" else host.environment_id)
        }
    placed: dict[int, list[int]] = {}
    owner = {"container": "id", "service": "service_id", "host": "host_id"}[str(kind)]
    for row in state.containers.values():
        if row.host_id is not None and row.removed is None and getattr(row, owner) == row_id:
            placed.setdefault(row.host_id, []).append(row.id)
    return {host_id: (tuple(rows), False) for host_id, rows in placed.items()}
