"""Webhook calls on the wire; tests/node/capabilities/redeploys has what they do."""

import pytest
import trio
from trio.testing import memory_stream_pair

from node.api.routes import make_routes
from node.http.server.messages import HttpLimits
from node.http.server.server import ConnectionPool
from tests.node.capabilities.redeploys.test_redeployer import opened

GITHUB_MAX_BYTES = 25 * 2**20


@pytest.mark.parametrize(
    ("path", "size", "status"),
    [("", GITHUB_MAX_BYTES, 202), ("", 2 * GITHUB_MAX_BYTES, 413), ("/v1/projects", 2 * 2**20, 413)],
)
async def test_only_a_webhook_takes_the_largest_body_of_a_git_server(autojump_clock, path, size, status):
    async with opened() as shop, trio.open_nursery() as nursery:
        routes, (ours, theirs) = make_routes(shop.stranger.api), memory_stream_pair()
        nursery.start_soon(ConnectionPool(routes.handle, HttpLimits(), ignores_body=routes.ignores_body).run, theirs)
        await ours.send_all(f"POST {path or shop.url} HTTP/1.1\r\nHost: h\r\nContent-Length: {size}\r\n\r\n".encode())
        await ours.send_all(bytes(size if status == 202 else 0))
        assert int((await ours.receive_some()).split()[1]) == status
        nursery.cancel_scope.cancel()
