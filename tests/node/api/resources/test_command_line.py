"""`/v1/commandline`: who gets the package, and that pip installs it from the URL that a page shows."""

from hashlib import sha256

from trio.testing import MockClock

from node.auth import tickets
from node.config import VERSION
from node.installation.wheels import NAME, make_wheel
from tests.fakes.replica import FakeReplica
from tests.node.api.client import BASE, KEYS, Client
from tests.node.api.definitions.test_accounts import enabled, member
from tests.node.api.test_conventions import FIREFOX, header

URL = "/v1/commandline"


async def test_everybody_who_may_log_in_gets_the_package_and_a_line_to_paste() -> None:
    replica, admin = await enabled()
    key = await admin.make("/v1/projects/1a5/apikeys", {})
    reader = await member(replica, admin, "ann", "readonly")
    for caller in (admin, reader, Client(replica, key=(key["publicValue"], key["secretValue"]))):
        told = (await caller.get(URL)).body
        assert (told["version"], told["fileName"]) == (VERSION, NAME)
        assert told["command"] == f"pipx install '{told['url']}#sha256={sha256(make_wheel()).hexdigest()}'"
        response = await caller.raw("GET", told["links"]["package"])
        assert (response.status, response.body) == (200, make_wheel())
        assert header(response, "Content-Disposition") == f'attachment; filename="{NAME}"'
    assert (await caller.post(URL)).status == 405
    assert (await caller.get(f"{URL}/corral-0.0.1-py3-none-any.whl")).status == 404


async def test_url_to_paste_is_good_for_five_minutes_and_for_nothing_else(autojump_clock: MockClock) -> None:
    replica, admin = await enabled()
    url, stranger = (await admin.get(URL)).body["url"], Client(replica)
    assert (await stranger.raw("GET", url)).body == make_wheel()
    query = url.partition("?")[2]
    for other in (URL, "/v1/projects", f"{URL}/other.whl"):
        assert (await stranger.get(f"{other}?{query}")).status == 401
    socket = tickets.issue(KEYS, {"logs": {}}, replica.now_ms())
    for wrong in ("", "?token=", "?token=x", f"?token={socket}"):
        assert (await stranger.get(f"{URL}/{NAME}{wrong}")).status == 401
    replica.now += tickets.LIFETIME_MS
    assert (await stranger.get(url)).status == 401


async def test_while_access_is_open_the_line_needs_no_ticket() -> None:
    client = Client(FakeReplica(open_access=True))
    told = (await client.get(URL)).body
    assert told["command"] == f"pipx install '{BASE}{URL}/{NAME}#sha256={sha256(make_wheel()).hexdigest()}'"
    assert (await client.raw("GET", told["url"], headers=FIREFOX)).body == make_wheel()
