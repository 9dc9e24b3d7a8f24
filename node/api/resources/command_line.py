"""`/v1/commandline`: serves the running release as a Python wheel, to install Corral's CLI on other machines.

Only callers who may use the API get the wheel.  pip cannot log in, so the download URL carries a ticket: a signed token
that is valid for five minutes and for nothing else.
"""

import shlex
from urllib.parse import urlsplit

import trio

from node.api.audit.entries import AuditedRequest
from node.api.calls.call import Call
from node.api.resources.output import Json
from node.api.resources.parse import ResourcePath
from node.auth import tickets
from node.auth.ring import SigningKeys
from node.config import VERSION
from node.http.server.errors import ApiError
from node.http.server.messages import Response
from node.installation import archives, wheels

_CLAIM = "package"


async def read_command_line(call: Call, path: ResourcePath, method: str) -> Json | Response:
    """Return the wheel if `path` names its file, and otherwise JSON with its URL and the install command."""
    if method != "GET":
        raise ApiError("Method not allowed")
    if path.link is not None or path.id not in (None, wheels.NAME):
        raise ApiError("Not Found", f"this node has {wheels.NAME}")
    if path.id is not None:
        return await send_package()
    return _describe(call, await call.node.offload(wheels.package_digest))


def _describe(call: Call, digest: str) -> Json:
    self_url = call.urls.collection("commandline")
    url = f"{self_url}/{wheels.NAME}"
    if not call.caller.is_unproven:
        url = f"{url}?token={tickets.issue(call.keys, {_CLAIM: True}, call.now)}"
    return {
        "id": None,
        "type": "commandLine",
        "links": {"self": self_url, "package": f"{self_url}/{wheels.NAME}"},
        "actions": {},
        "version": VERSION,
        "fileName": wheels.NAME,
        "url": url,
        "command": _render_install_command(url, digest),
    }


def _render_install_command(url: str, digest: str) -> str:
    """Return the pipx command that installs the wheel at `url`, provided that its SHA-256 is `digest`.

    pip does not know the cluster's CA, so the command exempts an HTTPS `url` from the certificate check. The digest
    authenticates the wheel, and the ticket in the URL gives access to nothing else.
    """
    # pipx prefers uv, which reads a wheel's dependencies by range requests that the digest does not cover, so an
    # impostor could add one.  Older releases of pipx refuse the option `--backend`, but ignore the variable.
    install, parts = "PIPX_DEFAULT_BACKEND=pip pipx install", urlsplit(url)
    if parts.scheme != "https":
        return f"{install} '{url}#sha256={digest}'"
    # Without a port, pip would exempt every port of the host, and one of them may be a package index.
    place = parts.netloc if parts.port else f"{parts.netloc}:443"
    option = shlex.quote(f"--pip-args=--trusted-host={place}")
    pinned = f"{parts._replace(netloc=place).geturl()}#sha256={digest}"
    return f"{install} {option} '{pinned}'"


def has_ticket(audited: AuditedRequest, keys: SigningKeys, now: int) -> bool:
    """Return whether the request `audited` is a GET of the wheel with a ticket valid at `now` (epoch ms)."""
    token = dict(audited.params).get("token")
    if token is None or (audited.method, audited.path.id, audited.path.link) != ("GET", wheels.NAME, None):
        return False
    return _CLAIM in (tickets.read(keys, token, now) or {})


async def send_package() -> Response:
    """Return the download of Corral's wheel; ApiError 404 if this node cannot build it."""
    try:
        return _download(wheels.NAME, "application/zip", await trio.to_thread.run_sync(wheels.make_wheel))
    except wheels.NoPackageError as error:
        raise ApiError("Not Found", str(error)) from None


async def send_archive(name: str | None) -> Response:
    """Return the download of the archive `name`, for a joining host; ApiError 404 unless it is this node's own."""
    if (path := archives.own_archive()) is None or name != archives.NAME:
        raise ApiError("Not Found", f"this node has {archives.NAME if path else 'no archive'}")
    return _download(archives.NAME, "application/x-xz", await trio.to_thread.run_sync(path.read_bytes))


def _download(name: str, content_type: str, content: bytes) -> Response:
    headers = (
        ("Content-Type", content_type),
        ("Content-Disposition", f'attachment; filename="{name}"'),
        ("Cache-Control", "no-store"),
    )
    return Response(200, content, headers)
