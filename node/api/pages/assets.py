"""Serves the scripts and style sheets below /static/, for the API explorer and the web UI, without a login."""

from functools import lru_cache
from pathlib import Path

from node.api.pages import ui
from node.http.server.errors import http_error
from node.http.server.messages import Request, Response

_FOLDER = Path(__file__).parent / "static"
_TYPES = {"explorer.css": "text/css; charset=utf-8", "explorer.js": "text/javascript; charset=utf-8"}
_PREFIX = "/static/"


async def handle_asset(request: Request) -> Response:
    """Answer a GET or HEAD with the static file that its path names; anything else gets 404."""
    name = request.path.removeprefix(_PREFIX)
    if request.path != _PREFIX + name or request.method not in ("GET", "HEAD"):
        return http_error(404)
    if name not in _TYPES:
        return ui.asset_response(request, name) or http_error(404)
    headers = (
        ("Content-Type", _TYPES[name]),
        ("Cache-Control", "max-age=300"),
        ("X-Content-Type-Options", "nosniff"),
    )
    return Response(200, _content(name), headers)


@lru_cache(maxsize=len(_TYPES))
def _content(name: str) -> bytes:
    return (_FOLDER / name).read_bytes()
