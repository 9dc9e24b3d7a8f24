"""Client for the JSON gateway of this host's etcd; uses only endpoints that both etcd 3.4 and 3.6 have."""

from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Literal
from urllib.parse import urlsplit

import msgspec
import trio

from node.capabilities.orchestrators.kubernetes import layout
from node.capabilities.orchestrators.kubernetes.client import JsonClient
from node.capabilities.orchestrators.kubernetes.components import peer_url
from node.capabilities.orchestrators.kubernetes.control_plan import ChangeEtcd, EtcdMember
from node.capabilities.orchestrators.kubernetes.finder import TlsDialer
from node.ports import EngineError, OrchestratorError

TIMEOUT = 2.0
FAILURES = (OrchestratorError, EngineError)
"""The exceptions that a request to etcd can raise."""


class _Header(msgspec.Struct):
    member_id: str = ""


class _Status(msgspec.Struct):
    header: _Header
    leader: str = "0"
    index: str = msgspec.field(name="raftIndex", default="0")
    is_learner: bool = msgspec.field(name="isLearner", default=False)


class _Listed(msgspec.Struct):
    id: str = msgspec.field(name="ID")
    urls: list[str] = msgspec.field(name="peerURLs")
    name: str = ""
    is_learner: bool = msgspec.field(name="isLearner", default=False)


class _List(msgspec.Struct):
    members: list[_Listed]


class Etcd:
    """Client for the local etcd member. `members`, `add_learner` and `change` may raise one of FAILURES.

    `folder` is the host's Kubernetes folder, which holds the client certificate.
    """

    def __init__(self, folder: Path) -> None:
        self._dialer = TlsDialer(folder, layout.ETCD_CA, layout.ETCD_CLIENT, "localhost", title="etcd")
        self.client = self._client("127.0.0.1", layout.ETCD_PORT)

    async def status(self) -> _Status:
        """Return the member's status, or an empty status if it does not respond."""
        try:
            return await self.client.call("POST", "/v3/maintenance/status", {}, into=_Status, timeout=TIMEOUT)
        except FAILURES:
            return _Status(_Header())

    async def role(self) -> Literal["leader", "follower"] | None:
        """Return the member's Raft role, or None if it does not respond or knows no leader."""
        status = await self.status()
        return None if status.leader == "0" else "leader" if status.leader == status.header.member_id else "follower"

    async def answers_at(self, address: str) -> bool:
        """Return whether the etcd member at `address` responds on its peer port.

        Only the response headers are awaited, since the connection may end seconds later.
        """
        with trio.move_on_after(TIMEOUT), suppress(*FAILURES):
            async with self._client(address, layout.ETCD_PEER_PORT).open("GET", "/version"):
                return True
        return False

    async def members(self) -> list[EtcdMember]:
        """Return etcd's members. The list is served locally, so a quorum read first brings it up to date."""
        await self.client.call("POST", "/v3/kv/range", {"key": "AA=="}, into=msgspec.Raw, timeout=TIMEOUT)
        listed = await self.client.call("POST", "/v3/cluster/member/list", {}, into=_List, timeout=TIMEOUT)
        return [
            EtcdMember(
                id=one.id, name=one.name, address=urlsplit(one.urls[0]).hostname or "", is_learner=one.is_learner
            )
            for one in listed.members
        ]

    async def add_learner(self, address: str) -> None:
        body = {"peerURLs": [peer_url(address)], "isLearner": True}
        await self.client.call("POST", "/v3/cluster/member/add", body, into=msgspec.Raw)

    async def change(self, change: ChangeEtcd) -> None:
        """Promote or remove a member, update its address, or make it the leader, as `change.verb` says."""
        body: dict[str, object] = {"ID": change.member.id}
        path = f"/v3/cluster/member/{change.verb}"
        if change.verb == "lead":
            path, body = "/v3/maintenance/transfer-leadership", {"targetID": change.member.id}
        elif change.verb == "update":
            body["peerURLs"] = [peer_url(change.member.address)]
        await self.client.call("POST", path, body, into=msgspec.Raw)

    def _client(self, address: str, port: int) -> JsonClient:
        return JsonClient("etcd", partial(self._dialer.connect, address, port))
