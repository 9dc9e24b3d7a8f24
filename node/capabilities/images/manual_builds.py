"""Finds manual builds: images that `docker build` or `docker load` has put under a tag on some host.

When a service is created, all hosts that are to run it search at the same moment. In a large environment they therefore
delegate the search to the host with the lowest id, which serves all waiting requests with one round of queries. The
number of requests thus stays linear in the number of hosts.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from weakref import WeakValueDictionary

import msgspec
import trio

from node.capabilities.images.builds import REGISTRY_TIMEOUT, verify_origin
from node.capabilities.images.local_images import open_logins
from node.capabilities.images.plan import other_hosts
from node.model import Host, host_of_node
from node.model.images import image_name_error, registry_of
from node.model.local_images import HostImages
from node.parts import Part
from node.peers.rpc import (
    PeerCaller,
    PeerClient,
    Rpc,
    RpcError,
    msgpack_codec,
)
from node.ports import EngineError, StreamingEngine
from node.replica_ports import HasState
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind

MAX_DIRECT_HOSTS = 16
"""Size of the largest environment in which each host queries all others itself."""
QUERY_TIMEOUT = 2 * REGISTRY_TIMEOUT
"""Seconds to wait for one host, which may have to ask a registry where its image came from."""

BuildsByHost = dict[int, HostImages]
"""The manual build of each host that has one, by the id of the host."""


class BuildQuery(msgspec.Struct, frozen=True):
    """A request for the manual builds under a tag."""

    image: str
    is_delegated: bool = False
    """Whether the receiver answers for all hosts of the environment instead of for itself."""


FIND_BUILDS = Rpc(
    Kind.FIND_BUILDS,
    msgpack_codec(BuildQuery),
    msgpack_codec(BuildsByHost),
    timeout=QUERY_TIMEOUT,
    errors=(EngineError,),
)


@dataclass(eq=False)
class _SharedSearch:
    """The rounds of queries for one image, shared by the requests that are waiting for a result."""

    lock: trio.Lock = field(default_factory=trio.Lock)
    rounds_started: int = 0
    last_finished_round: int = 0
    builds: BuildsByHost = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class ManualBuildFinder:
    """Searches the environment's hosts for a manual build, and answers their searches."""

    me: NodeId
    replica: HasState
    engine: StreamingEngine
    link: PeerClient
    seal_private: bytes = b""
    """This host's private key, needed to decrypt registry passwords."""
    _searches: WeakValueDictionary[str, _SharedSearch] = field(default_factory=WeakValueDictionary)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("manual builds", handlers=FIND_BUILDS.serve(self._handle_query))

    async def find(self, image: str) -> BuildsByHost:
        """Return the manual builds that the hosts have under a tag now.  Hosts that do not answer are left out."""
        hosts = self._hosts_up()
        if len(hosts) > MAX_DIRECT_HOSTS:
            # The first host may have to finish a round before it starts ours.
            with suppress(RpcError):
                query = BuildQuery(image, is_delegated=True)
                return await FIND_BUILDS.call(self.link, hosts[0].node, query, timeout=3 * QUERY_TIMEOUT)
        return await self._search(image)

    async def _search(self, image: str) -> BuildsByHost:
        """Return the result of a round that starts after this call: the image may have been built a moment ago."""
        search = self._searches.setdefault(image, _SharedSearch())
        needed_round = search.rounds_started + 1
        async with search.lock:
            if search.last_finished_round < needed_round:
                search.rounds_started += 1
                replies = await FIND_BUILDS.gather(self.link, self._hosts_up(), BuildQuery(image))
                search.builds = {host_id: reply[host_id] for host_id, reply in replies.items() if host_id in reply}
                search.last_finished_round = search.rounds_started
            return search.builds

    async def _handle_query(self, caller: PeerCaller, query: BuildQuery) -> BuildsByHost:
        if fault := image_name_error(query.image):
            raise DecodeError(fault)
        return await (self._search(query.image) if query.is_delegated else self._find_own(query.image))

    async def _find_own(self, image: str) -> BuildsByHost:
        if (host := host_of_node(self.replica.state, self.me)) is None:
            return {}
        login = open_logins(self.replica.state, host, self.seal_private).get(registry_of(image))
        await verify_origin(self.engine, image, login)
        found = await self.engine.local_images.find(image)
        return {host.id: found} if found.images else {}

    def _hosts_up(self) -> Sequence[Host]:
        state = self.replica.state
        host = host_of_node(state, self.me)
        hosts = () if host is None else (host, *other_hosts(state, host))
        return sorted((each for each in hosts if each.up), key=lambda each: each.id)
