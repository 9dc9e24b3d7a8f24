"""What the links to rancher-compose lead to until an administrator sets others: an answer that says how to."""

from node.api.definitions.settings import DOWNLOADS, PLATFORMS
from node.http.server.errors import http_error
from node.http.server.messages import Request, Response


async def answer_download(request: Request) -> Response:
    """Say that there is no copy here; nodes download nothing from the internet."""
    platform = request.path.lower().removeprefix(f"{DOWNLOADS}/")
    if platform not in PLATFORMS:
        return http_error(404, f"rancher-compose is for {', '.join(PLATFORMS)}")
    return http_error(
        404,
        "this cluster has no copy of rancher-compose. Put one where your people can download it, and tell the cluster: "
        f"node setting set rancher.compose.{platform}.url URL",
    )
