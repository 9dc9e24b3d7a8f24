"""Who may have a manager asked about Swarm's stacks; tests/live/test_swarm_stacks.py has a real one."""

from dataclasses import dataclass, field

import msgspec
import pytest

from node.capabilities.orchestrators.swarm.stack_messages import StackRequest, StackResponse, SwarmStack
from node.model import Host, OrchestratorStatus
from tests.fakes.replica import FakeReplica
from tests.fakes.states import admit
from tests.node.api.client import Client

URL = "/v1/projects/1a5/composeprojects"
BODY = {"name": "shop", "templates": {"docker-compose.yml": "canary"}, "environment": {"A": "canary"}}


@dataclass
class WillingManager:
    """Has one stack, and agrees to everything."""

    changes: list[str] = field(default_factory=list)

    async def ask(self, host: Host, payload: bytes) -> bytes:
        if (verb := msgspec.json.decode(payload, type=StackRequest).verb) != "list":
            self.changes.append(verb)
        return msgspec.json.encode(StackResponse((SwarmStack("shop", warnings=("canary",)),)))


async def swarm_client(manager: object, *, is_ready: bool = True) -> Client:
    """Return root's client of an environment with Swarm, whose one host answers as this manager."""
    replica = FakeReplica()
    client = Client(replica, is_local=True)
    assert (await client.put("/v1/projects/1a5", {"swarm": True})).status == 200
    replica.apply(admit(1))
    status = OrchestratorStatus(phase="ready", is_control=True, serves_api=is_ready)
    hosts = {key: msgspec.structs.replace(each, orchestrator=status) for key, each in replica.state.hosts.items()}
    replica.restore(msgspec.structs.replace(replica.state, hosts=hosts))
    client.api.callers.node = msgspec.structs.replace(client.api.callers.node, orchestrator=manager)
    return client


@pytest.mark.parametrize("role", ["owner", "member", "restricted", "readonly"])
async def test_all_read_and_only_roles_with_root_change_which_is_audited(role: str) -> None:
    client = await swarm_client(manager := WillingManager())
    assert [each["id"] for each in (await client.get(f"{URL}?_role={role}")).data] == ["shop"]
    await client.post(f"{URL}?_role={role}", BODY)
    await client.put(f"{URL}/shop?_role={role}", BODY)
    await client.delete(f"{URL}/shop?_role={role}")
    has_root = role in ("owner", "member")
    assert manager.changes == ["create", "update", "remove"] * has_root
    events = [each.event.rpartition(".")[2] for each in client.audited if each.resource_id == "shop"]
    assert events == ["create", "update", "delete"] * has_root
    assert b"canary" not in msgspec.msgpack.encode(client.audited)


async def test_no_manager_is_asked_outside_of_a_scope_or_before_it_is_ready() -> None:
    client = await swarm_client(manager := WillingManager(), is_ready=False)
    assert (await client.get("/v1/composeprojects")).data == []
    assert (await client.post("/v1/composeprojects", BODY)).status == 409
    assert "node swarm status" in (await client.post(URL, BODY)).body["detail"]
    assert not manager.changes
