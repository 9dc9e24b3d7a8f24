"""Placeholder for the rancher-compose download links, used until an administrator configures real URLs."""

from node.api.definitions.settings import DOWNLOADS, PLATFORMS
from node.http.server.errors import http_error
from node.http.server.messages import Request, Response


async def handle_download(request: Request) -> Response:
    """Return a 404 that explains how to configure the link; nodes download nothing from the internet."""
    platform = request.path.lower().removeprefix(f"{DOWNLOADS}/")
    if platform not in PLATFORMS:
        return http_error(404, f"rancher-compose is for {', '.join(PLATFORMS)}")
    return http_error(
        404,
        "this cluster has no copy of rancher-compose. Put one where your users can download it, and tell the cluster: "
        f"node setting set rancher.compose.{platform}.url URL",
    )
