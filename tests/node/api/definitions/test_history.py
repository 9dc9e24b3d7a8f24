"""`historyevents`: one request says what happened to an object, also after it is gone, in words without secrets."""

import pytest

from node.commands import (
    AddContainer,
    MarkHostDown,
    Placement,
    PurgeRows,
    RemoveHost,
    SetContainerDesired,
    SetServiceState,
)
from tests.fakes.replica import FakeReplica
from tests.fakes.states import admit
from tests.node.api.client import Client

EVENTS = "/v1/projects/1a5/historyevents"
DAY = 24 * 3600 * 1000


async def moved() -> tuple[FakeReplica, Client]:
    """A service of which a container has moved from h1, which died, to h2."""
    replica = FakeReplica()
    for number in (1, 2):
        replica.apply(admit(number))
    client = Client(replica, is_local=True)
    await client.make("/v1/projects/1a5/environments", {"name": "web"})
    service = {"name": "nginx", "environmentId": "1e1", "launchConfig": {"imageUuid": "docker:nginx:1.8"}}
    await client.make("/v1/projects/1a5/services", service | {"startOnCreate": True})
    add(replica, 1)
    replica.apply(MarkHostDown(id=1, why="h1 has not answered for 10 s"))
    replica.apply(SetContainerDesired(id=1, desired="removed", why="h1 is down"))
    add(replica, 2)
    return replica, client


def add(replica: FakeReplica, host: int) -> None:
    place = Placement(host_id=host, address=f"10.42.{host - 1}.2")
    replica.apply(AddContainer(uuid=f"u{host}", service_id=1, number=1, placement=place, why="the scale is 1"))


async def told(client: Client, query: str) -> list[str]:
    return [f"{row['who'] or '-'}: {row['description']}" for row in (await client.get(f"{EVENTS}?{query}")).data]


STORY = [
    "-: created web_nginx_1 on h2: the scale is 1",
    "-: removed web_nginx_1: h1 is down",
    "-: created web_nginx_1 on h1: the scale is 1",
    "root: created web/nginx: image nginx:1.8, scale 1",
]


@pytest.mark.parametrize("of", ["1s1", "web/nginx", "nginx.web", "nginx"])
async def test_history_of_a_service_is_one_request_with_the_newest_first(of: str) -> None:
    _, client = await moved()
    assert await told(client, f"of={of}") == STORY
    assert await told(client, f"of={of}&limit=2") == STORY[:2]
    assert await told(client, f"of={of}&who_notnull") == STORY[3:]


@pytest.mark.parametrize(
    ("of", "found"),
    [
        ("web", [*STORY, "root: created web"]),
        ("1e1", [*STORY, "root: created web"]),
        ("web_nginx_1", STORY[:3]),
        ("1i2", STORY[:3]),
        ("web_nginx_2", []),
        ("h1", ["-: h1 was down: h1 has not answered for 10 s", "-: h1 joined: address 192.0.2.1"]),
        ("nothing", []),
        ("1s9", []),
    ],
)
async def test_history_follows_what_is_asked_for(of: str, found: list[str]) -> None:
    _, client = await moved()
    assert await told(client, f"of={of}") == found


async def test_event_has_the_fields_of_an_audit_log_and_its_end() -> None:
    replica, client = await moved()
    replica.apply(SetServiceState(id=1, state="active"))
    (event,) = (await client.get(f"{EVENTS}?of=1s1&eventType=service.create")).data
    assert (event["resourceType"], event["resourceId"], event["accountId"]) == ("service", "1s1", "1a5")
    assert (event["outcome"], event["transitioning"], event["times"]) == ("active", "no", 1)
    assert (await client.get(event["links"]["self"])).body == event


async def test_removed_service_is_found_by_its_name_until_its_history_is_dropped() -> None:
    replica, client = await moved()
    assert (await client.delete("/v1/projects/1a5/services/1s1")).status in (200, 202)
    replica.now += DAY
    assert (await told(client, "of=web/nginx"))[-1] == STORY[-1]
    assert "root: removed web/nginx" in await told(client, "of=web/nginx")
    replica.apply(PurgeRows(rows=()))
    assert await told(client, "of=web/nginx")


async def test_other_environments_do_not_see_it() -> None:
    _, client = await moved()
    other = await client.make("/v1/projects", {"name": "other"})
    assert (await client.get(f"/v1/projects/{other['id']}/historyevents?of=1s1")).data == []


async def test_removed_host_keeps_its_name_while_a_history_mentions_it() -> None:
    replica, client = await moved()
    replica.apply(RemoveHost(id=1, lose_data=True))
    replica.now += 20 * DAY
    replica.apply(PurgeRows(rows=(("containers", 1), ("hosts", 1))))
    assert 1 not in replica.state.hosts
    assert STORY[2] in await told(client, "of=1s1")
