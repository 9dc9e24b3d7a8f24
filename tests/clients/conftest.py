"""A node that clients can talk to, with hosts that do what is wanted."""

from collections.abc import AsyncIterator, Callable, Mapping

import pytest
import trio
from trio.testing import MockClock

from node.api.sockets.feed import Feed
from node.api.sockets.socket_routes import SocketRoute
from node.api.sockets.subscribe import subscribe_handler
from tests.clients.rancher_cli import RancherCli
from tests.clients.rancher_compose import RancherCompose, Wanted
from tests.clients.wire import Wire, serving
from tests.fakes.life import live
from tests.fakes.replica import FakeReplica
from tests.node.api.client import Client
from tests.node.api.resources.test_methods import admit
from tests.node.api.test_v1 import with_key

URL = "http://h1:8080"


class Server:
    """A node with two hosts, and a key of its default environment."""

    def __init__(self, replica: FakeReplica, wire: Wire, key: tuple[str, str]) -> None:
        self.replica = replica
        self.key = key
        self.wire = wire

    async def run(self, services: Mapping[str, Wanted], *, project: str = "Shop", url: str = URL) -> RancherCompose:
        """Start rancher-compose."""
        return await RancherCompose.start(self.wire, url, self.key, project, services)

    async def cli(self, environment: str = "") -> RancherCli:
        """Start the rancher command line."""
        return await RancherCli.start(self.wire, f"{URL}/v1", self.key, environment)

    async def use_admin_key(self) -> None:
        """Go on with an administrator's key instead of the environment's."""
        made = await Client(self.replica, is_local=True).make("/v1/apikeys", {})
        self.key = (made["publicValue"], made["secretValue"])


async def _at_once(work: Callable[[], object], limiter: object = None) -> object:
    """Work without a thread: virtual time does not wait for one, and the client would give up."""
    return work()


@pytest.fixture
async def server(autojump_clock: MockClock) -> AsyncIterator[Server]:
    replica = FakeReplica()
    admit(replica, 1)
    admit(replica, 2)
    key = (await with_key(replica)).key
    assert key is not None
    feed = Feed(replica.now_ms, lambda: replica.applied_index)
    replica.listeners.append(feed.note)
    api = Client(replica, sockets={"subscribe": SocketRoute(subscribe_handler(feed))}, offload=_at_once).api
    async with serving(api) as dial, trio.open_nursery() as nursery:
        nursery.start_soon(live, replica)
        await nursery.start(feed.run)
        yield Server(replica, Wire(dial), key)
        nursery.cancel_scope.cancel()
