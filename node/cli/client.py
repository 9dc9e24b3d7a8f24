"""The command line's HTTP client for the API.

Explains what failed: no daemon, no such name, nothing listening, no Corral node, no key.  If a node is not ready
(503 with Retry-After), the request is repeated for a few seconds, unless the change may have happened.
"""

import json
import socket
import ssl
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import cache, partial
from typing import Any
lazy from compression import zstd

from node.cli.errors import CliError, ContactLost, NoNode, abandon_flags, unquoted_remedies
from node.cli.output import render_moment
from node.cli.reach import Target
from node.cli.trust import explain_verify_error, make_trust_context, read_authority


@contextmanager
def _absent(*names: str) -> Iterator[None]:
    """Make modules look uninstalled, unless they are already imported."""
    hidden = [name for name in names if name not in sys.modules]
    for name in hidden:
        sys.modules[name] = None  # type: ignore[assignment]
    try:
        yield
    finally:
        for name in hidden:
            del sys.modules[name]


# If they can, httpx imports its own command line with rich, and httpcore the event loops.  That takes more than 100 ms,
# and we never use them.
with _absent("rich", "pygments", "trio", "anyio"):
    import httpcore  # noqa: F401
    import httpx

Json = dict[str, Any]

TIMEOUT = 30.0
JOIN_TIMEOUT = 10.0
CONNECT_TIMEOUT = 10.0
SOCKET_PROBE_TIMEOUT = 5.0
RETRY_SECONDS = 8.0
"""How long to retry if a node answers with Retry-After."""
MAX_JOIN_INFO = 256 * 1024
"""Size limit of the response to `GET /v1/join`, in bytes."""
MAX_PLAIN_SPEC = 1000 * 1000
"""Larger stack specs are compressed, to fit into a request."""
STALE_SINCE = "X-Corral-Stale-Since"
"""The response header in which a node without a leader says since when its data may be outdated."""
_NOT_OURS = "check the URL: the API of a Corral node has port 8080 by default"
_CHECK_OUTCOME = "check whether it happened before you try again: `node status`, then list what you changed"
_READ_METHODS = ("GET", "HEAD")
_UNAVAILABLE_STATUSES = (502, 503, 504)
"""Statuses with which a node, or a proxy in front of it, says that the request could not be served."""


class ApiFailure(CliError):
    """The API answered with an error; `body` has its fields.

    `what` is the message for the user, and `try_` the advice on what to do next.
    """

    def __init__(self, status: int, body: Mapping[str, Any], what: str, try_: str | None = None) -> None:
        self.status = status
        self.body = body
        self.code = str(body.get("code") or status)
        super().__init__(what, body.get("detail") or self.code, try_)


class UnconfirmedChange(ApiFailure):
    """The API cannot tell whether a change has happened."""

    exit_code = ContactLost.exit_code


def tls_context(target: Target) -> ssl.SSLContext:
    """Return the SSL context that verifies a server's certificate.

    If `target.authority` is a digest, the CA certificate is first fetched from the node.

    Without TLS (http and the unix socket) it is an empty context, because reading the system's
    authorities takes 20 ms or more.
    """
    if not target.base.startswith("https:"):
        return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    return make_trust_context(None if target.authority is None else find_authority(target.base, target.authority))


@cache
def find_authority(base: str, named: str) -> str:
    """Return the PEM certificate of the CA to trust for the API URL `base`.

    `named` is a file path, PEM text or a `sha256:` digest. For a digest, the certificate is fetched from the node and
    checked against it.
    """
    return read_authority(named, partial(fetch_authority, base))


class Client:
    """Synchronous HTTP client for one node's v1 API.

    `target` holds the node's address and the credentials. `note` receives warnings and retry notices for the user.
    """

    def __init__(
        self,
        target: Target,
        *,
        note: Callable[[str], None] = lambda text: None,
        sleep: Callable[[float], None] = time.sleep,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.target = target
        if target.socket is not None:
            _check_socket(target.socket)
        self._note = note
        self._has_answered = False
        self.warns_if_stale = True
        """Whether to warn, once, that responses come from a node without a leader."""
        self._sleep = sleep
        self._clock = clock
        auth: httpx.Auth | None = None
        sent = {"User-Agent": "corral", "Accept": "application/json", "X-API-No-Challenge": "true"}
        if target.session is not None:
            sent["Authorization"] = f"Bearer {target.session}"
        elif target.access_key is not None or target.secret_key is not None:
            auth = httpx.BasicAuth(target.access_key or "", target.secret_key or "")
        self._http = httpx.Client(
            base_url=target.base,
            auth=auth,
            timeout=httpx.Timeout(TIMEOUT, connect=CONNECT_TIMEOUT),
            transport=httpx.HTTPTransport(
                verify=tls_context(target), uds=target.socket, local_address=target.source_address
            ),
            headers=sent,
            follow_redirects=False,
            # Connect directly, without a proxy: it would see the keys.
            trust_env=False,
        )

    def close(self) -> None:
        """Close the connection."""
        self._http.close()

    def get(self, path: str, **params: str) -> Json:
        """Read a resource or a collection."""
        return self.ask("GET", path, params=params)

    def post(self, path: str, body: Mapping[str, Any] | None = None, **more: Any) -> Json:
        """Create a resource, or run an action with `?action=`.

        `more` is passed on to `ask`.
        """
        return self.ask("POST", path, body=body or {}, **more)

    def put(self, path: str, body: Mapping[str, Any]) -> Json:
        """Update the fields in `body` of the resource at `path`, and return the API's response."""
        return self.ask("PUT", path, body=body)

    def delete(self, path: str) -> Json:
        """Delete the resource at `path`."""
        return self.ask("DELETE", path)

    def list(self, path: str, **params: str) -> list[Json]:
        """Return every resource of a collection."""
        return list(self._pages(path, {"limit": "-1", **params}))

    def ask(
        self,
        method: str,
        path: str,
        *,
        body: Mapping[str, Any] | None = None,
        params: Mapping[str, str] | None = None,
        timeout: float | None = None,
        is_patient: bool = True,
    ) -> Json:
        """Send a request and return the JSON response; raises ApiFailure for an error status.

        With `is_patient`, a 503 with Retry-After is retried for up to RETRY_SECONDS, if that is safe.
        """
        content = None if body is None else json.dumps(body).encode()
        response = self.send(method, path, content, params=params, timeout=timeout, is_patient=is_patient)
        found = (
            _error_body(response) if response.status_code in _UNAVAILABLE_STATUSES else _parse(response, self.target)
        )
        if response.status_code >= 400:
            raise failure_of(method, response.status_code, found, self.target)
        return found

    def send(
        self,
        method: str,
        path: str,
        content: bytes | None = None,
        *,
        params: Mapping[str, str] | None = None,
        timeout: float | None = None,
        is_patient: bool = True,
    ) -> httpx.Response:
        """Send a request and return the raw response, even if it has an error status.

        With `is_patient`, a 503 with Retry-After is retried for up to RETRY_SECONDS, unless the request may already
        have changed something. Raises CliError if no response arrives.
        """
        give_up_at = self._clock() + (RETRY_SECONDS if is_patient else 0)
        while True:
            response = self._send(method, path, content, params, timeout)
            self._warn_if_stale(response)
            pause = _retry_after(response)
            if pause is None or self._clock() + pause > give_up_at:
                return response
            why = _error_body(response).get("detail") or "no reason given"
            self._note(f"the cluster cannot do this yet ({why}); trying again in {pause:.0f} s")
            self._sleep(pause)

    def _send(
        self, method: str, path: str, content: bytes | None, params: Mapping[str, str] | None, timeout: float | None
    ) -> httpx.Response:
        headers = {} if content is None else {"Content-Type": "application/json"}
        if content and len(content) > MAX_PLAIN_SPEC and (params or {}).get("action") in ("plan", "apply"):
            content, headers["Content-Encoding"] = zstd.compress(content), "zstd"
        span = httpx.Timeout(timeout or TIMEOUT, connect=min(timeout or TIMEOUT, CONNECT_TIMEOUT))
        try:
            response = self._http.request(
                method, path, content=content, params=params or None, headers=headers, timeout=span
            )
        except httpx.HTTPError as error:
            what, why = f"{self.target.place} did not answer the request", str(error) or type(error).__name__
            is_read = method in _READ_METHODS or (params or {}).get("action") == "plan"
            if not is_read and not isinstance(error, httpx.ConnectError | httpx.ConnectTimeout):
                raise ContactLost(f"{what}, so its outcome is unknown", why, _CHECK_OUTCOME) from None
            failure = unreachable(error, self.target)
            if self._has_answered and isinstance(error, httpx.ProtocolError):
                failure = CliError(what, why, "its daemon may have ended: see `node status` on that host")
            failure.is_failed_read = is_read
            raise failure from None
        self._has_answered = True
        return response

    def _warn_if_stale(self, response: httpx.Response) -> None:
        since = response.headers.get(STALE_SINCE)
        if since is None or response.status_code >= 400 or not self.warns_if_stale:
            return
        self.warns_if_stale = False
        self._note(f"{_render_stale(since, datetime.now(UTC))}: this is the state of then")

    def _pages(self, path: str, params: Mapping[str, str]) -> Iterator[Json]:
        page = self.ask("GET", path, params=params)
        while True:
            yield from page.get("data") or []
            next_ = (page.get("pagination") or {}).get("next")
            if not next_:
                return
            page = self.ask("GET", next_)


def _render_stale(since: str, now: datetime) -> str:
    try:
        at = datetime.fromisoformat(since)
        shown = render_moment(at.timestamp(), now.timestamp())
    except ValueError, TypeError:
        return "there is no leader"
    return f"no leader since {shown}"


def _parse(response: httpx.Response, target: Target) -> Json:
    if not response.content:
        return {}
    try:
        found = response.json()
    except ValueError, RecursionError:
        found = None
    if not isinstance(found, dict) or "type" not in found:
        why = f"the answer (status {response.status_code}) does not come from the v1 API"
        raise CliError(f"what answers at {target.place} is not a Corral node", why, _NOT_OURS)
    return found


def failure_of(method: str, status: int, found: Mapping[str, Any], target: Target) -> ApiFailure:
    """Convert an error response, whose JSON body is `found`, into an ApiFailure with advice."""
    field = f" ({found['fieldName']})" if found.get("fieldName") else ""
    if status == 401 and target.session is not None:
        return ApiFailure(status, found, f"the session at {target.place} has ended", "log in: `node login`")
    if status == 401:
        what, try_ = (
            f"{target.place} needs a key",
            "use --access-key and --secret-key, or `node login`, or run this as root on a manager",
        )
        if target.access_key is not None:
            what = f"{target.place} does not accept this key"
            try_ = "check that its account still has access, or run `node apikey create NAME` on a manager"
        return ApiFailure(status, found, what, try_)
    is_unavailable = status == 503 or (status in _UNAVAILABLE_STATUSES and "code" not in found)  # A proxy has no code.
    if is_unavailable and _may_have_happened(method, found):
        return UnconfirmedChange(status, found, "the cluster did not confirm the change in time", _CHECK_OUTCOME)
    if found.get("reason") == "LoginProviderDown":
        try_ = "an administrator finds the reason in the log of that host"
        return ApiFailure(status, found, "the login provider cannot be asked", try_)
    if is_unavailable and method in _READ_METHODS:
        failure = ApiFailure(status, found, f"{target.place} cannot answer now", "see `node status`, and try again")
        failure.is_failed_read = True
        return failure
    if status == 503:
        try_ = "see `node status`; containers keep running meanwhile"
        return ApiFailure(status, found, "the cluster accepts no changes now; nothing was changed", try_)
    return ApiFailure(status, found, f"refused: {found.get('code') or status}{field}", _advice(found))


def _may_have_happened(method: str, error: Mapping[str, Any]) -> bool:
    """Whether a request that was not served may have changed something.  Proxies do not say, so it may."""
    return method not in _READ_METHODS and error.get("mayHaveHappened") is not False


def _advice(error: Mapping[str, Any]) -> str | None:
    if remedies := unquoted_remedies(error, error.get("detail")):
        return remedies
    if error.get("fieldName") == "abandonData":
        flags = abandon_flags(error.get("missing") or ["NAME"])
        return f"mount that data as before; to go on without it, which leaves it on its host, add {flags}"
    if error.get("fieldName") == "empty":
        return "choose a host with the data; to start without it, add --empty"
    if error.get("code") == "Method not allowed":
        return "your role or key does not allow this: ask an owner of the environment, or an administrator"
    return "choose another name, or change what has this one" if error.get("code") == "NotUnique" else None


def unreachable(error: httpx.HTTPError | httpx.InvalidURL, target: Target) -> CliError:
    """Convert a connection error into a CliError that explains it."""
    causes = list(_causes(error))
    if target.socket is not None:
        return _no_daemon(causes, error, target.socket)
    if any(isinstance(cause, socket.gaierror) for cause in causes):
        host = httpx.URL(target.base).host
        return CliError(f"cannot find {host}", "no such name in DNS", "check the name, or use the address")
    verification = next((cause for cause in causes if isinstance(cause, ssl.SSLCertVerificationError)), None)
    if verification is not None:
        return explain_verify_error(verification, target.base)
    if isinstance(error, httpx.TimeoutException):
        advice = "check host and port, and the firewalls between"
        return CliError(f"{target.base} does not answer", "there was no answer in time", advice)
    if any(isinstance(cause, ConnectionRefusedError) for cause in causes):
        advice = "see `node status` on that host, and which port its API has (8080)"
        return CliError(f"cannot reach {target.base}", "nothing listens there", advice)
    if any(getattr(cause, "reason", None) == "TLSV1_ALERT_INTERNAL_ERROR" for cause in causes):
        why = "it has broken off TLS, as a worker does that reaches no manager"
        return CliError(f"{target.base} cannot answer now", why, "see `node status` on that host, or ask a manager")
    if isinstance(error, httpx.ProtocolError) or any(isinstance(cause, ssl.SSLError) for cause in causes):
        return CliError(f"what answers at {target.base} is not a Corral node", str(error), _NOT_OURS)
    return CliError(f"cannot reach {target.base}", str(error) or type(error).__name__, "check host, port and network")


def _check_socket(path: str) -> None:
    """Check that something listens on the socket; httpcore leaks connections that fail."""
    if not hasattr(socket, "AF_UNIX"):
        raise NoNode("no cluster is chosen", None, "log in to one: `node login URL`")
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(SOCKET_PROBE_TIMEOUT)
            connection.connect(path)
    except OSError as error:
        raise _no_daemon([error], error, path) from None


def _no_daemon(causes: list[BaseException], error: Exception, path: str) -> CliError:
    if any(isinstance(cause, PermissionError) for cause in causes):
        return CliError("only root may use this host's socket", path, "use sudo, or --url with a key")
    if any(isinstance(cause, FileNotFoundError | ConnectionRefusedError) for cause in causes):
        why = f"nothing listens on {path}"
        return NoNode("no node runs on this host", why, "start it with `node start`, or use `node login URL`")
    return CliError("this host's node does not answer", str(error) or type(error).__name__, "see its log")


def _causes(error: BaseException) -> Iterator[BaseException]:
    seen: set[int] = set()
    queue: list[BaseException | None] = [error]
    while queue:
        each = queue.pop()
        if each is None or id(each) in seen:
            continue
        seen.add(id(each))
        yield each
        queue += [each.__cause__, each.__context__]


def _retry_after(response: httpx.Response) -> float | None:
    text = response.headers.get("Retry-After", "")
    if (
        response.status_code != 503
        or not text.isdigit()
        or _may_have_happened(response.request.method, _error_body(response))
    ):
        return None
    return max(1.0, float(text))


def _error_body(response: httpx.Response) -> Json:
    try:
        return dict(response.json())
    except ValueError, TypeError:
        return {}


def fetch_join_info(base: str) -> bytes:
    """Return the body of `GET /v1/join` at the API URL `base`: JSON for joining hosts, with the cluster's CA.

    The response is not secret, and the caller verifies it with a digest. So plain HTTP is tried first even for an https
    URL, as no certificate is trusted yet. A proxy that speaks only TLS needs a certificate that this machine trusts.
    """
    if not base.startswith("https:"):
        return _fetch_public(base)
    try:
        return _fetch_public(_plain(base))
    except CliError:
        pass
    try:
        return _fetch_public(base)
    except CliError as error:
        advice = "use the URL of the node itself, http://HOST:8080: the answer is verified, with or without TLS"
        raise CliError(error.message, error.why, advice) from None


def _plain(base: str) -> str:
    """Return the plain HTTP URL of the same port."""
    url = httpx.URL(base)
    return str(url.copy_with(scheme="http", port=url.port or 443)).rstrip("/")


def fetch_authority(base: str) -> str:
    """Return the PEM certificate that the node at `base` names as its CA. Nothing has verified it yet."""
    try:
        return str(json.loads(fetch_join_info(base))["ca"])
    except ValueError, KeyError, TypeError, RecursionError:
        raise CliError(
            f"what answers at {base} is not a Corral node", "the answer has no CA certificate", _NOT_OURS
        ) from None


def _fetch_public(base: str) -> bytes:
    """Read GET /v1/join, bounded in time and size."""
    target, strange = Target(base), f"what answers at {base} is not a Corral node"
    body = bytearray()
    try:
        with (
            httpx.Client(verify=tls_context(target), timeout=JOIN_TIMEOUT, trust_env=False) as http,
            http.stream("GET", f"{base}/v1/join") as response,
        ):
            give_up_at = time.monotonic() + JOIN_TIMEOUT
            for chunk in response.iter_raw():
                body += chunk
                if len(body) > MAX_JOIN_INFO or time.monotonic() > give_up_at:
                    raise CliError(strange, "the answer is too long", _NOT_OURS)
    except httpx.HTTPError as error:
        raise unreachable(error, target) from None
    if response.status_code != 200 or not body.lstrip().startswith(b"{"):
        raise CliError(strange, f"/v1/join answers {response.status_code} there", _NOT_OURS)
    return bytes(body)
