"""The UI of Rancher 1.0 against the API of a node: getting in, people, environments, and the events it lives on."""

import json
from collections.abc import AsyncIterator

import pytest
import trio

from node.api.sockets.feed import Feed
from node.api.sockets.socket_routes import SocketRoute
from node.api.sockets.subscribe import subscribe_handler
from tests.clients.ui import Ui, UiError
from tests.clients.wire import Dial, Wire, serving
from tests.fakes.replica import FakeReplica
from tests.node.api.client import Client
from tests.node.api.resources.test_methods import admit

URL = "http://h1:8080"


@pytest.fixture
async def dial() -> AsyncIterator[Dial]:
    """A node of one host that everybody administers."""
    replica = FakeReplica(open_access=True)
    admit(replica)
    feed = Feed(replica.now_ms, lambda: replica.applied_index)
    replica.listeners.append(feed.note)
    api = Client(replica, sockets={"subscribe": SocketRoute(subscribe_handler(feed))}).api
    async with serving(api) as dial, trio.open_nursery() as nursery:
        await nursery.start(feed.run)
        yield dial
        nursery.cancel_scope.cancel()


async def browser(dial: Dial, login: str = "", password: str = "") -> Ui:
    """Open the UI anew, and log in if asked to."""
    ui = Ui(Wire(dial), URL)
    await ui.open()
    if login:
        await ui.log_in(login, password)
        await ui.open()
    return ui


async def closed(dial: Dial) -> Ui:
    """Turn access control on, as the first person to come does; return their browser."""
    ui = await browser(dial)
    await ui.enable_local("Tony Bai", "tonybai", "pw of tony")
    return ui


async def test_page_loads_while_everybody_is_an_administrator(dial: Dial) -> None:
    ui = await browser(dial)
    assert (ui.is_enabled, ui.project["name"]) == (False, "Default")
    assert [row["hostname"] for row in await ui.find_by_schema("host")] == ["h1"]


async def test_login_is_made_tried_and_closes_the_door_behind_its_own_browser(dial: Dial) -> None:
    ui = await closed(dial)
    await ui.open()
    [me] = await ui.find("identities")
    assert (me["login"], me["name"], ui.project["id"]) == ("tonybai", "Tony Bai", "1a5")
    stranger = await browser(dial)
    assert (stranger.is_enabled, stranger.project) == (True, {})
    with pytest.raises(UiError) as caught:
        await stranger.log_in("tonybai", "pw of somebody")
    assert caught.value.status == 401


async def test_door_that_was_closed_opens_again(dial: Dial) -> None:
    ui = await closed(dial)
    await ui.disable()
    assert (await browser(dial)).is_enabled is False


async def test_person_without_an_environment_gets_one_at_the_first_login(dial: Dial) -> None:
    admin = await closed(dial)
    await admin.ask("POST", "settings", {"name": "environment.creators", "value": "users"})
    await admin.add_account("alice", "pw of alice")
    alice = await browser(dial, "alice", "pw of alice")
    assert alice.project["name"] == "alice-Default"
    assert [row["name"] for row in await alice.find("projects")] == ["alice-Default"]


async def test_member_works_in_the_environment_that_an_owner_lets_them_into(dial: Dial) -> None:
    admin = await closed(dial)
    await admin.add_account("alice", "pw of alice")
    await admin.add_member("1a5", "alice", "readonly")
    alice = await browser(dial, "alice", "pw of alice")
    assert alice.project["name"] == "Default"
    with pytest.raises(UiError) as caught:
        await alice.ask("POST", "projects/1a5/environment", {"type": "environment", "name": "shop"})
    assert caught.value.status in (403, 405)


async def test_preferences_are_each_person_s_own_and_last(dial: Dial) -> None:
    admin = await closed(dial)
    await admin.ask("POST", "settings", {"name": "environment.creators", "value": "users"})
    await admin.add_account("alice", "pw of alice")
    alice = await browser(dial, "alice", "pw of alice")
    await admin.prefer("theme", "ui-light")
    await alice.prefer("theme", "ui-light")
    await alice.prefer("theme", "ui-dark")
    assert await (await browser(dial, "alice", "pw of alice")).preferred("theme") == "ui-dark"
    assert await admin.preferred("theme") == "ui-light"
    [row] = [row for row in await alice.find("userpreferences") if row["name"] == "theme"]
    with pytest.raises(UiError) as caught:
        await admin.ask("GET", row["links"]["self"])
    assert caught.value.status == 404
    await alice.ask("DELETE", row["links"]["self"])
    assert [row["name"] for row in await alice.find("userpreferences")] == ["defaultProjectId"]


async def test_key_is_shown_once(dial: Dial) -> None:
    ui = await closed(dial)
    await ui.open()
    made = await ui.ask("POST", "projects/1a5/apikey", {"type": "apiKey", "name": "ci", "description": ""})
    assert made["publicValue"]
    assert made["secretValue"]
    [row] = await ui.find("projects/1a5/apikeys")
    assert (row["state"], row["publicValue"], row["secretValue"]) == ("active", made["publicValue"], None)
    row = await ui.ask("POST", row["actions"]["deactivate"])
    await ui.ask("POST", row["actions"]["remove"])


async def test_changes_arrive_as_whole_resources_with_what_they_belong_to(dial: Dial) -> None:
    ui = await closed(dial)
    await ui.open()
    async with ui.follow() as frames:
        await ui.ask("POST", "projects/1a5/environment", {"type": "environment", "name": "shop"})
        while (event := json.loads(await frames.receive() or "{}"))["name"] != "resource.change":
            assert event["name"] == "ping"
    stack = event["data"]["resource"]
    assert (event["resourceType"], event["resourceId"]) == ("environment", stack["id"])
    assert (stack["type"], stack["name"], stack["state"]) == ("environment", "shop", "active")
    assert "remove" in stack["actions"]


async def test_change_without_the_cookie_s_value_in_a_header_is_refused(dial: Dial) -> None:
    ui = await closed(dial)
    cookies = "; ".join(f"{name}={value}" for name, value in ui.cookies.items())
    headers = {"Cookie": cookies, "User-Agent": "Mozilla/5.0", "Accept": "application/json"}
    reply = await Wire(dial).ask("POST", f"{URL}/v1/projects/1a5/environments", b'{"name":"evil"}', headers)
    assert (reply.status, json.loads(reply.body)["code"]) == (403, "InvalidCSRFToken")
