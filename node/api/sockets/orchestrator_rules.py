"""Policy of the proxy to Kubernetes and Swarm: what it lets through, how it rewrites HTTP heads, what it audits.

Kubernetes authorizes requests itself, by the caller's role, which is passed in X-Remote-Group. Docker has no
authorization, so requests to Swarm are authorized here. Pure; node.api.sockets.orchestrator_proxy moves the bytes.
Rules: docs/guides/kubernetes.md.
"""

import base64
import re
from collections.abc import Collection
from dataclasses import dataclass, replace
from urllib.parse import quote

import msgspec

from node.api.audit.entries import account_of_caller, is_audited_status, issuing_account, with_key_maker
from node.api.calls import browser
from node.api.calls.context import Scope, role_of, scope_of, session_cookie, urls_of
from node.api.sockets import http_heads
from node.api.sockets.http_heads import Headers, RewrittenHead
from node.api.sockets.socket_routes import check_origin
from node.auth.access import Caller, confinement_of
from node.http.parser import InvalidMessage, ResponseHead
from node.http.rendering import render_head
from node.http.server.errors import JSON, ApiError
from node.http.server.messages import Request, Response
from node.model import AuditEntry, Host, Issuer, State
from node.state.confinement import needs_privileges
from protocol.ids import NodeId

MAX_NAMED_HOSTS = 3
"""Maximum number of hosts whose failures one error message lists."""
MAX_SPECS_BYTES = 16 * 1024 * 1024
"""Maximum size of a Swarm response with services or tasks that is buffered for redaction."""
MAX_AUDITED_PATH = 300
"""Characters of a request's path that the audit log keeps."""
READERS_INFO = Response(
    200, b'{"Swarm":{"LocalNodeState":"active","ControlAvailable":true}}', (("Content-Type", JSON),)
)
"""What read-only roles get instead of Docker's `/info`, without which `docker node ls` fails."""

_PATH = re.compile(r"(/r/projects/([0-9a-z]{1,20})/(kubernetes|swarm))(/.*)?\Z")
_VERSION = re.compile(r"\A/v[0-9]{1,2}\.[0-9]{1,3}(?=/)")
_READS = re.compile(r"/(?:_ping|version|info|(?:services|tasks|nodes|networks)(?:/\w[\w.-]*+(?:/logs)?)?)\Z", re.ASCII)
"""What every role may read of Docker.  Only paths in their plainest form match, so none can lead elsewhere."""
_VISIBLE_KEY_PREFIXES = {
    "ContainerSpec": ("Image",),
    "Labels": ("com.docker.stack.",),
    "LogDriver": ("Name",),
    "PluginSpec": ("Name",),
}
"""Prefixes of the keys that read-only roles see in these sections of services and tasks."""
_REVIEWS = re.compile(r"/apis/auth(?:orization|entication)\.k8s\.io/v1/selfsubject[a-z]++\Z")
_UPGRADES = {"kubernetes": ("websocket", "spdy/3.1"), "swarm": ("websocket", "tcp")}
_VERBS = {"GET": "read", "HEAD": "read", "POST": "create", "DELETE": "delete"}
_REASONS = {400: "BadRequest", 401: "Unauthorized", 403: "Forbidden", 404: "NotFound", 429: "TooManyRequests"}
_RESPONSE_HEADERS = frozenset({
    "accept-ranges", "api-version", "audit-id", "builder-version", "content-encoding", "content-range", "content-type",
    "date", "docker-experimental", "etag", "last-modified", "ostype", "retry-after", "swarm", "vary", "warning",
    "x-accepted-stream-protocol-versions", "x-docker-container-path-stat", "x-stream-protocol-version",
})  # fmt: skip
_SANDBOX_HEADERS = (("Content-Security-Policy", "sandbox; default-src 'none'"), ("X-Content-Type-Options", "nosniff"))


class ProxyPath(msgspec.Struct, frozen=True):
    """The parts of `/r/projects/ID/NAME/PATH`."""

    prefix: str
    """`/r/projects/ID/NAME`."""
    project: str
    """The environment's API id."""
    name: str
    """`kubernetes` or `swarm`."""
    path: str

    @property
    def plain_path(self) -> str:
        """The path without the version of Docker's API."""
        return _VERSION.sub("", self.path)


@dataclass(frozen=True, slots=True)
class ProxiedRequest:
    """An authenticated request to Kubernetes or Swarm, with the caller's role in the environment."""

    request: Request
    target: ProxyPath
    caller: Caller
    who: str
    """The caller's display name, for the audit log and as the Kubernetes user."""
    environment_id: int
    role: str

    @property
    def upgrade(self) -> str:
        """The requested protocol upgrade, or empty.

        Unknown protocols are ignored: they could carry unchecked requests.
        """
        wanted = self.request.header("upgrade") or ""
        return wanted if wanted.lower() in _UPGRADES[self.target.name] else ""

    @property
    def length(self) -> int | None:
        """The length of the body, which the server has checked; None if it comes in chunks."""
        return None if self.request.header("transfer-encoding") else int(self.request.header("content-length") or 0)

    @property
    def is_harmless(self) -> bool:
        """Whether the request counts as a plain read, and so gets no audit entry.

        For Swarm this also decides access: read-only roles may send only harmless requests.
        """
        reads = self.request.method in ("GET", "HEAD") and not self.upgrade
        if self.target.name == "swarm":
            return reads and self.length == 0 and _READS.match(self.target.plain_path) is not None
        return reads or _REVIEWS.match(self.target.path) is not None

    @property
    def is_docker_reader(self) -> bool:
        """Whether the request goes to Swarm and the caller's role is read-only there."""
        return self.target.name == "swarm" and self.role not in ("owner", "member")

    @property
    def hides_settings(self) -> bool:
        """Whether the response has services or tasks that must be redacted for this role."""
        parts = self.target.plain_path.split("/")[1:]
        is_spec = self.request.method == "GET" and parts[0] in ("services", "tasks") and len(parts) <= 2
        return self.is_docker_reader and is_spec


def parse_target(path: str) -> ProxyPath:
    """Split a URL path of the form `/r/projects/ID/NAME/PATH`; raise ApiError 404 for any other path."""
    if (found := _PATH.match(path)) is None:
        raise ApiError("Not Found", "expected /r/projects/ID/kubernetes/… or /r/projects/ID/swarm/…")
    return ProxyPath(found[1], found[2], found[3], found[4] or "/")


def with_basic_key(request: Request) -> Request:
    """Convert `Authorization: Bearer ACCESS:SECRET`, which is how kubectl sends an API key, to Basic.

    Any other request is returned unchanged.
    """
    scheme, _, token = (request.header("authorization") or "").partition(" ")
    if scheme.lower() != "bearer" or ":" not in token:
        return request
    basic = f"Basic {base64.b64encode(token.strip().encode()).decode()}"
    return replace(request, headers=(("authorization", basic), *request.headers))


def with_session_header(request: Request) -> Request:
    """Move a page's half of its session from the query, where websockets and links have it, into its header.

    The query is passed on, and a pod may read it. Any other request is returned unchanged.
    """
    name, parts = browser.SESSION_HEADER.lower(), request.query.split("&")
    if not browser.is_half_session(session_cookie(request)) or request.header(name) is not None:
        return request
    half = next((each.removeprefix("token=") for each in parts if each.startswith("token=")), "")
    query = "&".join(each for each in parts if not each.startswith("token="))
    return replace(request, query=query, headers=((name, half), *request.headers))


def check_site(request: Request) -> None:
    """Reject cross-site requests, even reads, since a GET can open a shell or reach a pod."""
    urls = urls_of(request, Scope())
    browser.check_csrf(request, "GET" if request.method == "HEAD" else request.method, urls)
    check_origin(request, urls)
    if request.header("sec-fetch-site") not in (None, "none", "same-origin"):
        raise ApiError("Forbidden", "a page of another site may not lead here")


def find_role(caller: Caller, target: ProxyPath, state: State) -> tuple[int, str]:
    """Return the id of the environment in the path and the caller's role there, or raise ApiError.

    Administrators, and environment keys without a role of their own, count as `owner`.
    """
    scope = scope_of(target.project, None, caller, state)
    environment = state.environments[scope.environment_id or 0]
    if environment.orchestration != target.name:
        detail = f"environment {environment.name} has chosen {environment.orchestration}, not {target.name}"
        raise ApiError("Not Found", f"{detail}: see `node env ls`")
    if (confinement := confinement_of(caller, state, environment.id)) is not None:
        raise ApiError("Forbidden", needs_privileges(f"the API of {target.name.title()}", confinement))
    role = role_of(caller, scope, None, state)
    return environment.id, "owner" if role == "project" or caller.kind == "admin" else role


def choose_hosts(proxied: ProxiedRequest, state: State, me: NodeId, lost: Collection[NodeId]) -> list[Host]:
    """Return the hosts that serve the orchestrator's API, in the order to try; raise ApiError if there is none.

    Hosts in `lost` (unreachable) come last. For Kubernetes this node, `me`, is preferred. For Swarm all nodes prefer
    the same manager, since containers, images and exec sessions are local to one Docker engine.
    """
    name = proxied.target.name
    hosts = [row for row in state.hosts.values() if row.environment_id == proxied.environment_id and not row.removed]
    if serving := [row for row in hosts if row.orchestrator is not None and row.orchestrator.serves_api]:
        return sorted(serving, key=lambda row: (row.node in lost, name == "kubernetes" and row.node != me, row.id))
    reasons = [
        f"host {row.name}: {row.orchestrator.message}" for row in hosts if row.orchestrator and row.orchestrator.message
    ]
    raise unavailable(name, "is not ready yet", reasons if hosts else ["the environment has no hosts"])


def unavailable(name: str, how: str, reasons: list[str]) -> ApiError:
    """Return the 503 error for the orchestrator `name`.

    `how` continues the sentence, as in "does not answer"; `reasons` has the failures of single hosts.
    """
    parts = [f"{name.title()} {how}", *reasons[:MAX_NAMED_HOSTS], f"see `node {name} status`"]
    return ApiError("Service Unavailable", "; ".join(parts))


def render_error(request: Request, error: ApiError) -> Response:
    """Return an error response in the client's format: `{"message"}` for Docker, a Status object for kubectl."""
    message = error.detail or "Corral knows no such key: it may have been deleted, see `node apikey ls`"
    body: dict[str, object] = {"message": message}
    if request.path.split("/")[4:5] != ["swarm"]:
        reason = _REASONS.get(error.status, "ServiceUnavailable")
        body |= {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": reason, "code": error.status}
    # Docker's client takes it for JSON only with exactly this type.
    return Response(error.status, msgspec.json.encode(body), (("Content-Type", "application/json"), *error.headers))


def render_request(proxied: ProxiedRequest) -> bytes:
    """Return the head of the request for the orchestrator."""
    request, path = proxied.request, proxied.target.path
    own = ["connection: Upgrade", f"upgrade: {proxied.upgrade}"] if proxied.upgrade else ["connection: close"]
    if proxied.length != 0 or request.method not in ("GET", "HEAD"):
        own.append("transfer-encoding: chunked" if proxied.length is None else f"content-length: {proxied.length}")
    if proxied.target.name == "kubernetes":
        own += [f"x-remote-user: corral:{quote(proxied.who, safe=' ():@')}", f"x-remote-group: corral:{proxied.role}"]
    return http_heads.render_request_head(
        request, f"{path}?{request.query}" if request.query else path, own, dropped=("x-remote-",)
    )


def rewrite_response(head: ResponseHead, proxied: ProxiedRequest) -> RewrittenHead:
    """Return the head that the client gets for an orchestrator's response. Raises InvalidMessage.

    The response is untrusted: any pod may have written it, through Kubernetes' own proxy.
    """
    status, headers, request = head.status, http_heads.checked_headers(head), proxied.request
    kept, is_chunked = _allowed(headers, proxied), False
    if status != 101:
        framing, is_chunked = http_heads.response_framing(status, headers, request)
        own = [*framing, *_SANDBOX_HEADERS, ("Cache-Control", "no-store"), ("Connection", "close")]
    elif proxied.upgrade.lower() == "websocket":
        own = http_heads.accept_websocket(headers, request)
    elif proxied.upgrade:
        own = [("Connection", "Upgrade"), ("Upgrade", proxied.upgrade)]
    else:
        raise InvalidMessage("it switches protocols unasked")
    return RewrittenHead(status, render_head(status, [*kept, *own]), is_chunked)


def render_specs(content: bytes) -> bytes:
    """Redact possible passwords in `content`, Swarm's JSON of services or tasks; return a whole HTTP response.

    Raises InvalidMessage if `content` is not JSON.
    """
    try:
        body = msgspec.json.encode(_without_settings(msgspec.json.decode(content)))
    except ValueError, RecursionError:
        raise InvalidMessage("its answer is no JSON") from None
    own = [("Content-Type", "application/json"), ("Content-Length", str(len(body))), ("Cache-Control", "no-store")]
    return render_head(200, [*own, *_SANDBOX_HEADERS, ("Connection", "close")]) + body


def _without_settings(value: object, key: str = "") -> object:
    """Swarm has no sealed variables, so a template's passwords are in them, or in a command or a label."""
    if isinstance(value, list):
        return [_without_settings(each) for each in value]
    if not isinstance(value, dict):
        return value
    kept = _VISIBLE_KEY_PREFIXES.get(key, ("",))
    return {name: _without_settings(each, name) for name, each in value.items() if name.startswith(kept)}


def _allowed(headers: Headers, proxied: ProxiedRequest) -> Headers:
    kept = []
    for name, value in headers:
        if name == "location" and (place := http_heads.rewrite_location(value, proxied.request, proxied.target.prefix)):
            kept.append(("Location", place))
        elif name == "content-type" and value != "application/json" and browser.is_browser(proxied.request):
            kept.append(("Content-Type", "text/plain; charset=utf-8"))  # Never a script, a style or a page.
        elif name in _RESPONSE_HEADERS:
            kept.append((name.title(), value))
    return kept


def entry_of(proxied: ProxiedRequest, status: int, state: State, now: int) -> AuditEntry | None:
    """Return the audit log entry for a request; None if it is harmless, or its HTTP `status` is not audited.

    The entry omits body and query, which may hold secrets. `now` is in milliseconds since the epoch.
    """
    if proxied.is_harmless or not is_audited_status(status):
        return None
    request, target = proxied.request, proxied.target
    return AuditEntry(
        created=now,
        event=f"api.{target.name}.{'connect' if proxied.upgrade else _VERBS.get(request.method, 'update')}",
        who=with_key_maker(proxied.who, proxied.caller, state),
        account_id=account_of_caller(proxied.caller),
        issuer_id=issuing_account(state, Issuer(key_id=proxied.caller.key_id)),
        auth_type=proxied.caller.auth_type,
        client=request.client,
        environment_id=proxied.environment_id,
        resource_type="project",
        resource_id=target.project,
        code=status,
        request=msgspec.json.encode({"method": request.method, "path": target.path[:MAX_AUDITED_PATH]}).decode(),
    )
