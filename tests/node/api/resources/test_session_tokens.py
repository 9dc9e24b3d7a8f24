"""`/v1/token` for pages: a session that no script can read, who is logged in, and what other sites cannot do."""

from collections.abc import Mapping
from typing import Any

import msgspec
import pytest
from trio.testing import MockClock

from node.api.sockets.socket_routes import SocketRoute
from node.auth.sessions import SESSION_MS
from node.http.server.messages import Request, Response
from tests.fakes.replica import FakeReplica
from tests.node.api.client import BASE, Answer, Client
from tests.node.api.definitions.test_accounts import enabled, logged_in, person
from tests.node.api.test_conventions import SCRIPT

QUIET = {**SCRIPT, "Origin": BASE, "X-API-No-Challenge": "true"}


class Page:
    """A script in a page of the node: the browser keeps the cookies for it."""

    def __init__(self, replica: FakeReplica) -> None:
        self.client = Client(replica, sockets={"subscribe": SocketRoute(lambda call, socket, params: never())})
        self.cookies: dict[str, str] = {}
        self.set: dict[str, str] = {}
        """The last `Set-Cookie` of each name, whole."""
        self.last: list[str] = []
        """All of the last answer."""
        self.half = ""
        """What the page keeps of its session."""

    async def ask(self, method: str, path: str, body: Any = None, **more: str) -> Answer:
        headers = {**QUIET, **self.headers(), **{name.replace("_", "-"): value for name, value in more.items()}}
        data = b"" if body is None else msgspec.json.encode(body)
        response = await self.client.raw(method, path, data, {name: value for name, value in headers.items() if value})
        self.last = []
        self.half = dict(response.headers).get("X-API-Session", self.half)
        for value in (value for name, value in response.headers if name == "Set-Cookie"):
            name, _, rest = value.partition("=")
            self.set[name] = value
            self.last.append(value)
            self.cookies[name] = rest.partition(";")[0]
            if "Max-Age=0" in value:
                del self.cookies[name]
        return Answer(response.status, msgspec.json.decode(response.body), dict(response.headers))

    def headers(self) -> Mapping[str, str]:
        cookies = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        return {"Cookie": cookies, "X-API-CSRF": self.cookies.get("CSRF", ""), "X-API-Session": self.half}

    async def log_in(self, login: str = "root", password: str = "secret of root") -> Answer:
        answer = await self.ask("POST", "/v1/token", {"code": f"{login}:{password}", "cookie": True})
        assert answer.status == 201, answer.body
        return answer

    async def who(self) -> Any:
        return (await self.ask("GET", "/v1/token")).data[0]


async def never() -> None:
    raise AssertionError("no websocket is served here")


async def test_page_gets_a_session_that_scripts_cannot_read() -> None:
    replica, _ = await enabled()
    page = Page(replica)
    answer = await page.log_in()
    assert (answer.body["jwt"], answer.body["accountId"], answer.body["user"]) == (None, "1a1", "root")
    assert page.cookies["token"] not in repr(answer.body)
    assert page.set["token"].partition("; ")[2] == "Path=/v1; HttpOnly; Max-Age=57600; SameSite=Lax"
    assert (await page.ask("GET", "/v1/accounts")).status == 200
    assert (await page.ask("POST", "/v1/projects/1a5/environments", {"name": "shop"})).status == 201
    await page.ask("GET", "/v1", X_Forwarded_Proto="https")
    secure = await page.ask(
        "POST", "/v1/token", {"code": "root:secret of root", "cookie": "true"}, X_Forwarded_Proto="https"
    )
    assert secure.status == 201
    assert page.set["token"].endswith("; Secure")


async def test_neither_the_cookie_nor_the_half_of_the_page_opens_the_api_alone(autojump_clock: MockClock) -> None:
    replica, _ = await enabled()
    page, other = Page(replica), Page(replica)
    await page.log_in()
    await other.log_in()
    for half in ("", other.half):
        assert (await page.ask("GET", "/v1/accounts", X_API_Session=half)).status == 401
    for token in (page.cookies["token"], page.half):
        assert (await Client(replica, token=token).get("/v1/accounts")).status == 401
    assert (await page.ask("GET", f"/v1/accounts?token={page.half}", Cookie="")).status == 401
    assert (await page.ask("GET", f"/v1/accounts?token={page.half}", X_API_Session="")).status == 200


async def test_clients_that_do_not_ask_get_no_cookie_and_the_session_in_the_answer() -> None:
    """Rancher's UI deletes its cookie with a script, which it could not if a node had set it."""
    replica, _ = await enabled()
    page = Page(replica)
    for wish in ({}, {"cookie": False}, {"cookie": "false"}):
        answer = await page.ask("POST", "/v1/token", {"code": "root:secret of root", **wish})
        assert answer.status == 201
        assert answer.body["jwt"]
        assert "token" not in page.set
    odd = await page.ask("POST", "/v1/token", {"code": "root:secret of root", "cookie": "maybe"})
    assert (odd.status, odd.body["fieldName"]) == (422, "cookie")


async def test_page_learns_who_is_logged_in_and_nothing_about_others() -> None:
    replica, admin = await enabled()
    await person(replica, admin, "alice")
    page = Page(replica)
    stranger = await page.who()
    assert (stranger["security"], stranger["enabled"]) == (True, True)
    assert {stranger[name] for name in ("accountId", "user", "userType", "userIdentity", "jwt")} == {None}
    assert "root" not in repr(stranger)
    await page.log_in("alice", "pw of alice")
    alice = await page.who()
    assert (alice["accountId"], alice["user"], alice["userType"], alice["jwt"]) == ("1a7", "alice", "user", None)
    assert alice["userIdentity"]["name"] == "Alice"
    await admin.post("/v1/localauthconfig", {"enabled": None})
    opened = await Page(replica).who()
    assert (opened["security"], opened["accountId"]) == (False, None)


async def test_session_that_is_over_is_told_apart_and_locks_nobody_out(autojump_clock: MockClock) -> None:
    replica, _ = await enabled()
    page = Page(replica)
    never_in = await page.ask("GET", "/v1/projects")
    assert (never_in.status, never_in.body["code"]) == (401, "Unauthorized")
    await page.log_in()
    replica.now += SESSION_MS
    for cookie in (page.cookies["token"], "nonsense"):
        page.cookies["token"] = cookie
        over = await page.ask("GET", "/v1/projects")
        assert (over.status, over.body["code"], "WWW-Authenticate" in over.headers) == (401, "SessionEnded", False)
        assert (await page.who())["accountId"] is None
    await page.log_in()
    assert (await page.ask("GET", "/v1/projects")).status == 200


async def test_logging_out_ends_the_session_and_clears_the_cookie_even_if_it_was_over() -> None:
    replica, admin = await enabled()
    page = Page(replica)
    for status in (200, 401):
        await page.log_in()
        stolen = f"{page.half}.{page.cookies['token']}"
        if status == 401:
            replica.now += SESSION_MS
        assert (await page.ask("DELETE", "/v1/token")).status == status
        assert "token=; Path=/v1-catalog; HttpOnly; Max-Age=0; SameSite=Lax" in page.last
        assert "token=; Path=/r/projects; HttpOnly; Max-Age=0; SameSite=Lax" in page.last
        assert "token" not in page.cookies
        assert page.set["token"] == "token=; Path=/v1; HttpOnly; Max-Age=0; SameSite=Lax"
        assert (await Client(replica, token=stolen).get("/v1/projects")).status == 401
    assert (await admin.get("/v1/token")).status == 200


async def test_browser_forgets_its_session_while_there_is_no_leader() -> None:
    replica, _ = await enabled()
    page = Page(replica)
    await page.log_in()
    replica.leaderless_since = replica.now
    answer = await page.ask("DELETE", "/v1/token")
    assert (answer.status, answer.body["retryAfter"], "token" in page.cookies) == (503, 2, False)


async def test_person_logs_out_everywhere_and_nobody_else_is() -> None:
    replica, admin = await enabled()
    await person(replica, admin, "alice")
    page, phone = Page(replica), await logged_in(replica, "alice", "pw of alice")
    await page.log_in("alice", "pw of alice")
    assert (await page.ask("DELETE", "/v1/token?all=true")).status == 200
    assert "token" not in page.cookies
    assert (await phone.get("/v1/projects")).status == 401
    assert (await admin.get("/v1/projects")).status == 200
    await page.log_in("alice", "pw of alice")


async def test_person_changes_their_password_in_a_page_and_logs_in_again() -> None:
    replica, _ = await enabled()
    page = Page(replica)
    await page.log_in()
    [row] = (await page.ask("GET", f"/v1/passwords?accountId={(await page.who())['accountId']}")).data
    change = {"oldSecret": "secret of root", "newSecret": "new secret"}
    assert (await page.ask("POST", row["actions"]["changesecret"], change)).status in (200, 202)
    assert (await page.ask("GET", "/v1/projects")).body["code"] == "SessionEnded"
    await page.log_in("root", "new secret")


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_session_counts_more_than_a_key_that_the_browser_repeats(is_deleted: bool) -> None:
    replica, admin = await enabled()
    key = await admin.make("/v1/projects/1a5/apikeys", {})
    page = Page(replica)
    page.client.key = (key["publicValue"], key["secretValue"])
    if is_deleted:
        await admin.post(f"/v1/apikeys/{key['id']}/?action=deactivate")
    assert (await page.who())["accountId"] is None
    await page.log_in()
    assert (await page.who())["user"] == "root"
    assert (await page.ask("GET", "/v1/accounts")).status == 200
    tool = await page.ask("GET", "/v1/accounts", User_Agent="curl/8")
    assert tool.status == (401 if is_deleted else 200)
    assert is_deleted or [row["id"] for row in tool.data] == ["1a5"]


@pytest.mark.parametrize("origin", ["http://evil.example", "http://h1:10086", "null", "http://["])
async def test_other_pages_change_nothing_with_the_session_and_log_nobody_in(origin: str) -> None:
    """A container's page at another port of the host is of another origin, but gets the same cookies."""
    replica, _ = await enabled()
    page = Page(replica)
    await page.log_in()
    ways = (
        ("POST", "/v1/projects/1a5/environments", {"name": "evil"}),
        ("POST", "/v1/token", {"code": "root:secret of root", "cookie": True}),
        ("DELETE", "/v1/token", None),
    )
    mine = dict(page.cookies)
    for kept in (mine, {"token": mine["token"]}):
        for method, path, body in ways:
            page.cookies = dict(kept)
            refused = await page.ask(method, path, body, Origin=origin, X_API_CSRF="")
            assert (refused.status, refused.body["code"]) == (403, "InvalidCSRFToken"), (method, path, list(kept))
    assert (await page.ask("GET", "/v1/projects")).status == 200


@pytest.mark.parametrize("origin", ["http://evil.example", "http://h1:10086", "null", "http://["])
async def test_other_pages_open_no_websocket_with_the_session(origin: str) -> None:
    replica, _ = await enabled()
    page = Page(replica)
    await page.log_in()
    asked = {"host": "h1:8080", "upgrade": "websocket", "user-agent": "Mozilla/5.0", "cookie": page.headers()["Cookie"]}

    async def knock(**more: str) -> Any:
        headers = tuple({**asked, **more}.items())
        return await page.client.api.upgrade(
            Request("GET", "/v1/projects/1a5/subscribe", f"token={page.half}", headers)
        )

    refused = await knock(origin=origin)
    assert isinstance(refused, Response)
    assert refused.status == 403
    assert not isinstance(await knock(origin=BASE), Response)
    stranger = await knock(origin=BASE, cookie="token=x")
    assert (stranger.status, "WWW-Authenticate" in dict(stranger.headers)) == (401, False), "no dialog opens"
