"""The table of paths: who answers which."""

import pytest

from node.http.server.messages import Handler, Request, Response, Tunnel
from node.http.server.routing import PathRoute, Routes


def saying(text: str) -> Handler:
    async def handle(request: Request) -> Response:
        return Response(200, text.encode())

    return handle


def close(request: Request) -> Response | Tunnel | None:
    return Response(403)


TABLE = Routes(
    PathRoute("", saying("the rest")),
    PathRoute("/v1", saying("v1")),
    PathRoute("/v1/metadata", saying("metadata")),
    PathRoute("/v1/tunnel", tunnel=close),
)


@pytest.mark.parametrize(
    ("path", "answer"),
    [
        ("/v1", "v1"),
        ("/v1/", "v1"),
        ("/V1/hosts", "v1"),
        ("/v1/metadata", "metadata"),
        ("/v1/metadata/latest", "metadata"),
        ("/v1/metadatas", "v1"),
        ("/v10", "the rest"),
        ("/", "the rest"),
        ("", "the rest"),
        ("*", "the rest"),
    ],
)
async def test_path_belongs_to_the_longest_prefix_of_whole_segments(path: str, answer: str) -> None:
    assert (await TABLE.handle(Request("GET", path))).body.decode() == answer


async def test_path_without_an_entry_is_not_found() -> None:
    assert (await Routes(PathRoute("/v1", saying("v1"))).handle(Request("GET", "/metrics"))).status == 404


async def test_entry_without_websockets_refuses_their_handshake() -> None:
    answer = await TABLE.upgrade(Request("GET", "/v1/metadata"))
    assert isinstance(answer, Response)
    assert answer.status == 404


def test_connection_is_taken_at_the_paths_of_a_tunnel_alone() -> None:
    assert TABLE.tunnel(Request("GET", "/v1/tunnel/a/b")) == Response(403)
    assert TABLE.tunnel(Request("GET", "/v1/tunnels")) is None
