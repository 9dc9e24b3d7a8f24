"""Serves the web UI, a single-page app: index.html for each of its routes, and its scripts and style sheets.

scripts/build builds these files from `node/web/src`. They are public; all data comes from the API, with the user's
permissions.
"""

import re
from functools import lru_cache
from pathlib import Path
lazy import gzip

from node.api.calls.browser import wants_html
from node.api.resources.parse import parse_params
from node.http.server.errors import http_error
from node.http.server.messages import Handler, Request, Response

FOLDER = Path(__file__).parents[2] / "web" / "dist"
"""The folder with the built web UI."""
MAX_FILES = 256
"""Maximum number of asset files cached in memory."""

POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'"
)
"""The Content-Security-Policy. It allows only what this node serves, so injected text cannot run."""

_NOT_BUILT = b"""<!doctype html><html lang="en"><meta charset="utf-8"><title>Corral</title>
<p>This node runs from a checkout in which the web pages are not built. Run <code>scripts/build</code>, then load this
page again. The API is at <a href="/v1">/v1</a>."""
_ASSET = re.compile(r"/static/(?P<name>[A-Za-z0-9_.-]+-[A-Z0-9]{8}\.(?P<type>js|css))\Z")
_TYPES = {"js": "text/javascript; charset=utf-8", "css": "text/css; charset=utf-8"}
_PAGE_HEADERS = (
    ("Content-Type", "text/html; charset=utf-8"),
    ("Content-Security-Policy", POLICY),
    ("X-Content-Type-Options", "nosniff"),
    ("Referrer-Policy", "same-origin"),
    ("Cache-Control", "no-cache"),
    ("Vary", "Accept, User-Agent"),
)


def with_web_ui(fallback: Handler) -> Handler:
    """Return a handler that serves the web UI to browsers, and passes all other requests to `fallback`."""

    async def handle(request: Request) -> Response:
        if request.method not in ("GET", "HEAD") or not wants_html(request, parse_params(request.query)):
            return await fallback(request)
        page = FOLDER / "index.html"
        return Response(200, page.read_bytes() if page.exists() else _NOT_BUILT, _PAGE_HEADERS)

    return handle


async def handle_asset(request: Request) -> Response:
    """Answer a GET or HEAD of a script or a style sheet below /static/, without a login; anything else gets 404."""
    match = _ASSET.match(request.path) if request.method in ("GET", "HEAD") else None
    content = None if match is None else _read(FOLDER / f"{match['name']}.gz")
    if match is None or content is None:
        return http_error(404)
    headers = [
        ("Content-Type", _TYPES[match["type"]]),
        # The name changes with the content.
        ("Cache-Control", "public, max-age=31536000, immutable"),
        ("X-Content-Type-Options", "nosniff"),
        ("Vary", "Accept-Encoding"),
    ]
    if "gzip" in (request.header("accept-encoding") or ""):
        return Response(200, content, (*headers, ("Content-Encoding", "gzip")))
    return Response(200, gzip.decompress(content), tuple(headers))


@lru_cache(maxsize=MAX_FILES)
def _read(path: Path) -> bytes | None:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return None
