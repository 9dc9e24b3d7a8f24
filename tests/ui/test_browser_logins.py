"""Logins through the browser on two hosts: at npm's `oidc-provider` in Chromium, and at the stand-in for GitHub."""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest
from playwright.sync_api import Page, expect

from node.auth.providers.oidc import Oidc, OidcSettings
from node.auth.providers.provider import LoginRefused, ProviderError, Redirect
from scripts.lightlib.cluster import LightCluster, LightNode, eventually, run_node
from tests.fakes.oauth_servers import CLIENT, SECRET, GitHubStandIn, json_server, oidc_provider
from tests.light.conftest import says
from tests.ui.conftest import NETWORK, address_of, other_site

ANN = {"preferred_username": "ann", "name": "Ann", "groups": ["ops"]}


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[LightNode]]:
    """Each test turns another provider on."""
    with LightCluster(tmp_path_factory.mktemp("logins"), network=NETWORK) as cluster:
        yield [cluster.found(), cluster.join()]


def as_root(node: LightNode, method: str, path: str, body: object = None) -> Any:
    with httpx.Client(transport=httpx.HTTPTransport(uds=str(node.run / "api.sock")), timeout=30) as client:
        answer = client.request(method, f"http://localhost{path}", json=body)
    assert answer.is_success, answer.text
    return answer.json()


def wait_for_provider(hosts: list[LightNode], kind: str) -> None:
    eventually(
        lambda: all(each.ask("GET", "/v1/token").body["data"][0]["authProvider"] == kind for each in hosts) or None,
        kind,
    )


def consent(page: Page, subject: str) -> None:
    page.locator("[name=login]").fill(subject)
    page.locator("[name=password]").fill("any")
    page.get_by_role("button", name="Sign-in").click()
    page.get_by_role("button", name="Continue").click()


def who_is_in(page: Page) -> tuple[str, str]:
    expect(page.get_by_role("button", name="Account")).to_be_visible()
    assert "#" not in page.url
    ask = "async () => (await fetch('/v1/token?_format=json&token=' + localStorage.session)).json()"
    token = page.evaluate(ask)["data"][0]
    return token["user"], token["userType"]


def test_a_login_at_a_real_provider_begins_on_one_host_and_ends_on_another(
    hosts: list[LightNode], page: Page, tmp_path: Path
) -> None:
    first, second = hosts
    people = tmp_path / "people.json"
    people.write_text(json.dumps({"1": ANN, "2": {"preferred_username": "bob", "groups": ["dev"]}}))
    with oidc_provider(people, [address_of(second, "/v1/login/callback")]) as issuer:
        allowed = [{"externalIdType": "oidc_group", "externalId": "dev"}]
        config = {"issuer": issuer, "clientId": CLIENT, "clientSecret": SECRET, "siteUrl": address_of(second, "")}
        page.goto(as_root(first, "POST", "/v1/oidcconfigs", config | {"allowedIdentities": allowed})["setUpUrl"])
        consent(page, "1")
        page.wait_for_url(address_of(second, "/**"))
        assert who_is_in(page) == ("ann", "admin")

        wait_for_provider(hosts, "oidcconfig")
        add = partial(run_node, "env", "add-member", "Default", "--socket", str(first.run / "api.sock"))
        says(add("bob"), 1, "oidc_user:SUB")  # He has not logged in yet, and is not taken for a group.
        says(add("oidc_group:dev"), 0)
        page.context.clear_cookies()
        page.goto(address_of(first, "/v1/login?next=/settings/env"))
        consent(page, "2")
        page.wait_for_url(address_of(second, "/settings/env"))
        assert who_is_in(page) == ("bob", "user")


def test_a_real_provider_confirms_with_rotating_tokens_until_the_person_is_gone(page: Page, tmp_path: Path) -> None:
    people = tmp_path / "people.json"
    people.write_text(json.dumps({"1": ANN}))
    with (
        other_site("127.0.0.1", "back") as port,
        oidc_provider(people, [back := f"http://127.0.0.1:{port}/"]) as issuer,
    ):
        settings, redirect = OidcSettings(issuer=issuer, client_id=CLIENT), Redirect(back, "state", "nonce", "v" * 43)
        oidc = Oidc(settings, SECRET)
        oidc.check()
        with pytest.raises(ProviderError, match="check the client's id and secret"):
            Oidc(settings, "wrong").finish(redirect, "code")
        page.goto(oidc.login_url(redirect))
        consent(page, "1")
        page.wait_for_url(f"{back}*")
        person = oidc.finish(redirect, httpx.URL(page.url).params["code"])
        people.write_text(json.dumps({"1": ANN | {"groups": ["dev"]}}))
        later = oidc.confirm(oidc.confirm(person))
        assert [each.id for each in (*person.groups, *later.groups)] == ["ops", "dev"]
        assert later.token != person.token
        people.write_text("{}")
        with pytest.raises(LoginRefused):
            oidc.confirm(later)


class Visitor:
    """A browser step by step, at a name that leads to both hosts: it begins at the first, and ends at the second."""

    def __init__(self, hosts: list[LightNode]) -> None:
        self._hosts, self.cookies = hosts, dict[str, str]()
        self._half = ""

    def get(self, url: str, host: int | None = None) -> httpx.Response:
        place = url if host is None else self._hosts[host].url + httpx.URL(url).raw_path.decode()
        cookie = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        answer = httpx.get(place, headers={"Cookie": cookie, "X-API-Session": self._half}, trust_env=False, timeout=30)
        self.cookies |= dict(each.partition(";")[0].split("=") for each in answer.headers.get_list("set-cookie"))
        return answer

    def callback(self, url: str = "/v1/login") -> str:
        at_site = self.get(url, 0).headers["location"]
        assert at_site.startswith("https://corral.example/v1/login?")
        return self.get(self.get(at_site, 0).headers["location"]).headers["location"]

    def end(self, callback: str) -> str:
        page, _, half = self.get(callback, 1).headers["location"].partition("#session=")
        self._half = half or self._half
        return page

    @property
    def user(self) -> str | None:
        user: str | None = self.get("/v1/token", 1).json()["data"][0]["user"]
        return user


@pytest.fixture
def github(hosts: list[LightNode]) -> Iterator[tuple[GitHubStandIn, str]]:
    """The stand-in, and the URL that turns it on."""
    site = GitHubStandIn()
    with json_server(site.reply) as place:
        config = {"hostname": place, "scheme": "http://", "clientId": CLIENT, "clientSecret": SECRET}
        yield (
            site,
            as_root(hosts[0], "POST", "/v1/githubconfigs", config | {"siteUrl": "https://corral.example"})["setUpUrl"],
        )


def turn_on(hosts: list[LightNode], url: str) -> None:
    admin = Visitor(hosts)
    assert admin.end(admin.callback(url)) == "/"
    wait_for_provider(hosts, "githubconfig")


def test_only_a_ticket_turns_a_draft_on_and_only_once(
    hosts: list[LightNode], github: tuple[GitHubStandIn, str]
) -> None:
    site, url = github
    visitor = Visitor(hosts)
    assert visitor.get(f"{url}x", 0).headers["location"] == "/login?failed=expired"
    site.visitor = None
    assert "not turned on, because the provider says 'access_denied'" in visitor.get(visitor.callback(url), 1).text
    site.visitor = 2
    begun = visitor.callback(url)
    site.visitor = 1
    turn_on(hosts, url)
    assert visitor.get(url, 0).headers["location"] == visitor.end(begun) == "/login?failed=expired"
    assert visitor.user is None


@pytest.mark.tier(2)
def test_a_callback_logs_in_only_the_browser_that_began(
    hosts: list[LightNode], github: tuple[GitHubStandIn, str]
) -> None:
    site, url = github
    turn_on(hosts, url)
    attacker, victim, stranger = Visitor(hosts), Visitor(hosts), Visitor(hosts)
    planted, own = attacker.callback(), victim.callback("/v1/login?next=//evil.example")
    assert victim.end(planted) == stranger.end(planted) == "/login?failed=expired"
    assert not victim.cookies.get("token")
    stolen = httpx.URL(victim.callback()).params["code"]
    assert attacker.end(str(httpx.URL(planted).copy_set_param("code", stolen))) == "/login?failed=refused"
    assert (victim.end(own), victim.user, attacker.user) == ("/", "octocat", None)

    site.visitor = 2
    assert stranger.end(stranger.callback()) == "/login?failed=forbidden"
    site.trouble = 502, {}, {}
    assert stranger.end(stranger.callback()) == "/login?failed=unavailable"
    assert stranger.user is None


def test_ranchers_clients_bring_a_code_of_their_own(hosts: list[LightNode], github: tuple[GitHubStandIn, str]) -> None:
    turn_on(hosts, github[1])
    visitor, node = Visitor(hosts), hosts[0]
    told = node.ask("GET", "/v1/token").body["data"][0]
    assert told["clientId"] == CLIENT
    own = visitor.get(f"{told['redirectUrl']}&state=1&redirect_uri=https://corral.example/").headers["location"]
    answers = [
        node.ask("POST", "/v1/token", {"code": httpx.URL(each).params["code"]}) for each in (own, visitor.callback())
    ]
    assert [(each.status, each.body.get("user")) for each in answers] == [(201, "octocat"), (401, None)]
