"""Selects the API endpoint and credentials: from options, environment variables, a saved context, or the local socket.

Earlier sources take precedence. Pure: reads neither os.environ nor files itself.

A context is a named URL with credentials in the CLI's config file. A Corral environment, which the API calls a project,
is an isolated set of hosts and services.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from urllib.parse import urlsplit

from node.cli.contexts import Context, SavedContexts
from node.cli.errors import CliError
from node.cli.settings import Settings
from node.config import API_PORT, RUN_DIR

SOCKET = str(RUN_DIR / "api.sock")
"""Default path of the local daemon's Unix socket."""

_HOST = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]{0,252}[A-Za-z0-9])?\Z|\[[0-9A-Fa-f:.%a-z0-9]+\]\Z")
_PROJECT = re.compile(r"/v1/projects?/([0-9a-z]{1,32})(/|\Z)")
_EXAMPLE = "give one as http://h1:8080"


@dataclass(frozen=True, slots=True)
class Target:
    """An API endpoint and the credentials for it."""

    base: str
    """The base URL, such as `http://h1:8080`; for a socket, a placeholder that is never resolved."""
    socket: str | None = None
    """The path of the Unix socket to connect to; None connects to `base` over TCP."""
    access_key: str | None = field(default=None, repr=False)
    secret_key: str | None = field(default=None, repr=False)
    session: str | None = field(default=None, repr=False)
    """The session token from `login`, sent instead of a key."""
    environment: str | None = None
    """The environment's name or id, as given in the options, variables, context or URL."""
    why: str = ""
    """Where this target comes from, for messages."""
    authority: str | None = field(default=None, repr=False)
    """The CA to trust for https, as PEM text, a file path or `sha256:DIGEST`; None uses the system's trust store."""
    context_name: str | None = None
    """The saved context that this target comes from, if any."""
    source_address: str | None = None
    """The local address to connect from; None lets the kernel choose."""

    @property
    def place(self) -> str:
        """The socket path or base URL, for messages."""
        return self.socket or self.base


@dataclass(frozen=True, slots=True)
class ApiUrl:
    """A parsed URL."""

    base: str
    """Scheme, host and port, without a path."""
    project: str | None = None
    """The environment id from a path such as `/v1/projects/1a5`, if the URL has one."""


MAX_LABEL = 63
"""Maximum length of a DNS label (RFC 1035 2.3.4)."""


def parse_url(text: str) -> ApiUrl:
    """Parse an API address that the user gave, such as `https://h1`, `h1:8080` or `http://h1:8080/v1/projects/1a5`.

    An address without a scheme uses http, and the default API port unless it names a port. Raises CliError if `text`
    is invalid or contains credentials.
    """
    written = text.strip()
    bare = "://" not in written
    if bare and written.count(":") > 1 and not written.startswith("["):
        written = f"[{written}]"
    try:
        parts = urlsplit(f"http://{written}" if bare else written)
        host, port = parts.hostname or "", parts.port
    except ValueError as error:
        raise CliError(f"{text[:200]!r} is no URL", str(error), _EXAMPLE) from None
    if parts.scheme not in ("http", "https"):
        raise CliError(f"{text[:200]!r} is no URL of an API", f"{parts.scheme}:// is not spoken here", _EXAMPLE)
    if parts.username is not None or parts.password is not None:
        raise CliError("the URL has a key in it", "it would show in process lists", "use --access-key and --secret-key")
    shown = f"[{host}]" if ":" in host else host
    if not _HOST.match(shown) or ".." in shown or any(len(label) > MAX_LABEL for label in host.split(".")):
        raise CliError(f"{text[:200]!r} is no URL of an API", "there is no host's name or address in it", _EXAMPLE)
    if port is None and bare:
        port = API_PORT
    base = f"{parts.scheme}://{shown}" + ("" if port is None else f":{port}")
    project = _PROJECT.match(parts.path)
    return ApiUrl(base, project[1] if project else None)


def pick_target(settings: Settings, variables: Mapping[str, str], saved: SavedContexts) -> Target:
    """Return the endpoint and credentials to use, from the first source that names an endpoint.

    The sources are the command-line `settings`, the environment `variables`, the chosen context in `saved`, and this
    host's socket. A context named with --context takes precedence over a URL in `variables`. An API key in `settings`
    or `variables` replaces the context's credentials. Raises CliError if options contradict each other or only half of
    an API key is set.
    """
    target = _pick(settings, variables, saved)
    if settings.authority is not None and not target.base.startswith("https:"):
        raise CliError("--ca is for https", f"{target.place} is asked without TLS", "give --url https://…")
    if target.socket is not None and (settings.access_key or settings.secret_key):
        why = f"{target.socket} takes no key: root on this host administers the cluster"
        raise CliError("a key is for a URL", why, "add --url http://HOST:8080")
    if bool(target.access_key) != bool(target.secret_key):
        there, missing = ("access", "secret") if target.access_key else ("secret", "access")
        prefix = _key_variables(variables)
        why = f"there is {'an' if there == 'access' else 'a'} {there} key and no {missing} key"
        raise CliError("only half of a key is set", why, f"set {prefix}_{missing.upper()}_KEY, or use --{missing}-key")
    return replace(target, source_address=settings.source_address)


def _key_variables(variables: Mapping[str, str]) -> str:
    """Return the prefix of the variables that hold the API key; CORRAL_* and RANCHER_* are never mixed."""
    for prefix in ("CORRAL", "RANCHER"):
        if variables.get(f"{prefix}_ACCESS_KEY") or variables.get(f"{prefix}_SECRET_KEY"):
            return prefix
    return "CORRAL"


def _pick(settings: Settings, variables: Mapping[str, str], saved: SavedContexts) -> Target:

    def variable(*names: str) -> str | None:
        return next((variables[name] for name in names if variables.get(name)), None)

    context = _context(settings, variable("CORRAL_CONTEXT"), saved)
    named = settings.environment or variable("CORRAL_ENV")
    prefix = _key_variables(variables)
    access = settings.access_key or variable(f"{prefix}_ACCESS_KEY")
    secret = settings.secret_key or variable(f"{prefix}_SECRET_KEY")
    authority = settings.authority or variable("CORRAL_CA")
    url, why = settings.url, "--url"
    if url is None and settings.socket is not None:
        return Target("http://localhost", settings.socket, environment=named, why="--socket")
    if url is None and settings.context is None:
        url = variable("CORRAL_URL", "RANCHER_URL")
        why = "CORRAL_URL or RANCHER_URL"
    if url is None and context is not None:
        # Never combine an access key and a secret key from two places.
        if access or secret:
            key, session = (access, secret), None
        else:
            key, session = (context.access_key, context.secret_key), context.session
        base = parse_url(context.url).base
        why, authority = f"context {context.name}", authority or context.ca
        return Target(base, None, *key, session, named or context.environment, why, authority, context.name)
    if url is None:
        path = variable("CORRAL_SOCKET") or SOCKET
        return Target("http://localhost", path, environment=named or saved.local_environment, why="this host's socket")
    parsed = parse_url(url)
    return Target(parsed.base, None, access, secret, environment=named or parsed.project, why=why, authority=authority)


def _context(settings: Settings, variable: str | None, saved: SavedContexts) -> Context | None:
    name = settings.context or variable or saved.current
    if name is None:
        return None
    for context in saved.contexts:
        if context.name == name:
            return context
    known = ", ".join(context.name for context in saved.contexts) or "none"
    raise CliError(f"no context {name!r} is saved", f"saved are: {known}", "add it: `node ctx add NAME --url URL`")
