"""What the audit log keeps of logins through the browser, and when they expire; tests/ui has the rest."""

from collections.abc import Iterator
from math import inf

import httpx
import msgspec
import pytest

from node.auth.browser_logins import LIFETIME_MS
from node.auth.providers.kinds import make_provider
from node.http.server.messages import Request
from protocol.seal import public_of
from tests.fakes.oauth_servers import CLIENT, SECRET, GitHubStandIn, json_server
from tests.fakes.replica import FakeReplica
from tests.fakes.sealed import PRIVATE
from tests.fakes.states import admit
from tests.node.api.client import Client

pytestmark = pytest.mark.tier(2)


class Lobby:
    """A cluster beside the stand-in for GitHub, without `siteUrl`."""

    def __init__(self, site: GitHubStandIn, place: str) -> None:
        self.site, self._place, self.replica = site, place, FakeReplica()
        self.replica.apply(msgspec.structs.replace(admit(1), seal_key=public_of(PRIVATE)))
        self.root = Client(self.replica, is_local=True)
        calls = self.root.api.callers.node.access.providers
        calls.make, calls.timeout = make_provider, inf

    async def draft(self) -> str:
        config = {"hostname": self._place, "scheme": "http://", "clientId": CLIENT, "clientSecret": SECRET}
        return str((await self.root.make("/v1/githubconfigs", config))["setUpUrl"])

    async def get(self, url: str) -> str:
        """Return where the answer leads."""
        parts, headers = httpx.URL(url), (("host", "h1:8080"), ("cookie", "login=mine"))
        answer = await self.root.api.answer_login(Request("GET", parts.path, parts.query.decode(), headers))
        return dict(answer.headers)["Location"]

    async def callback(self, url: str = "/v1/login") -> str:
        return httpx.get(await self.get(url), trust_env=False).headers["location"]


@pytest.fixture
def lobby() -> Iterator[Lobby]:
    site = GitHubStandIn()
    with json_server(site.reply) as place:
        yield Lobby(site, place)


async def test_the_audit_log_has_each_outcome_and_no_secret(lobby: Lobby) -> None:
    url = await lobby.draft()
    callback = await lobby.callback(url)
    assert callback.startswith("http://h1:8080/v1/login/callback?")
    await lobby.get(callback)
    for lobby.site.visitor in (2, None):
        await lobby.get(await lobby.callback())
    lobby.site.visitor, lobby.site.trouble = 1, (502, {}, {})
    await lobby.get(await lobby.callback())
    logins = [each for each in lobby.root.audited if each.event == "account.login"]
    assert [(each.who, each.code) for each in logins] == [
        ("octocat", 201),
        ("hubot", 403),
        ("unknown", 401),
        ("unknown", 503),
    ]
    assert "status 502" in logins[-1].response
    kept = msgspec.msgpack.encode((lobby.root.audited, lobby.replica.state))
    assert not [each for each in (SECRET, url.partition("=")[2], *lobby.site.tokens) if each.encode() in kept]


async def test_an_address_gets_only_so_many_steps_in_a_minute(lobby: Lobby) -> None:
    async def status(path: str, client: str) -> int:
        return (await lobby.root.api.answer_login(Request("GET", path, "", (), client=client))).status

    assert {await status("/v1/login/callback", f"2001:db8::{each:x}") for each in range(120)} == {303}
    audited = len(lobby.root.audited)
    assert await status("/v1/login", "2001:db8::ffff") == await status("/v1/login/callback", "2001:db8::1") == 429
    assert len(lobby.root.audited) == audited
    assert await status("/v1/login", "192.0.2.1") == 303
    lobby.replica.now += 60_000
    assert await status("/v1/login", "2001:db8::1") == 303


async def test_tickets_and_logins_expire_and_end_with_their_draft(lobby: Lobby) -> None:
    replaced, url = await lobby.draft(), await lobby.draft()
    assert await lobby.get(replaced) == "/login?failed=expired"
    assert await lobby.get("/v1/login") == "/login"
    callback = await lobby.callback(url)
    lobby.replica.now += LIFETIME_MS
    assert await lobby.get(url) == await lobby.get(callback) == "/login?failed=expired"


async def test_a_ticket_ends_with_the_rights_of_who_got_it(lobby: Lobby) -> None:
    await lobby.root.make("/v1/localauthconfigs", {"enabled": True, "username": "root", "password": "correct horse"})
    await lobby.draft()
    account = await lobby.root.make("/v1/accounts", {"name": "eve", "kind": "admin"})
    await lobby.root.make("/v1/passwords", {"accountId": account["id"], "publicValue": "eve", "secretValue": "x y" * 5})
    eve = Client(lobby.replica, token=(await lobby.root.make("/v1/token", {"code": "eve:" + "x y" * 5}))["jwt"])
    url = (await eve.get("/v1/githubconfigs/draft")).body["setUpUrl"]
    callback = await lobby.callback(url)
    await lobby.root.post(f"/v1/accounts/{account['id']}?action=deactivate")
    assert await lobby.get(callback) == await lobby.get(url) == "/login?failed=expired"


async def test_a_used_ticket_stays_used_when_the_provider_is_turned_off(lobby: Lobby) -> None:
    url = await lobby.draft()
    await lobby.get(await lobby.callback(url))
    disable = "/v1/githubconfigs/githubconfig?action=disable"
    assert "no one could log in" in str((await lobby.root.post(disable)).body)
    await lobby.root.post("/v1/localauthconfig", {"username": "root", "password": "secret of root", "enabled": True})
    assert (await lobby.root.post(disable)).status == 200
    assert await lobby.get(url) == "/login?failed=expired"
