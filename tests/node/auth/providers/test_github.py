"""The GitHub provider against a stand-in, and with it the requests that both OAuth providers make."""

import ssl
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import httpx
import pytest

from node.auth.providers.github import MAX_PAGES, GitHub, GitHubSettings
from node.auth.providers.oauth import MAX_RESPONSE_BYTES
from node.auth.providers.provider import LoginRefused, ProviderError, ProviderIdentity, ProviderUser, Redirect
from tests.fakes.oauth_servers import CLIENT, SECRET, GitHubStandIn, Reply, json_server
from tests.fakes.sealed import certificate

pytestmark = pytest.mark.tier(2)

REDIRECT = Redirect("https://corral.example/v1/login/callback", "state", "nonce", "v" * 43)
OCTOCAT = ProviderIdentity("github_user", "1", "octocat", "octocat")
ACME = ProviderIdentity("github_org", "100", "acme", "acme")
TEAM = ProviderIdentity("github_team", "7", "acme/night-shift", "Night shift")


@pytest.fixture
def site() -> GitHubStandIn:
    return GitHubStandIn()


@pytest.fixture
def settings(site: GitHubStandIn) -> Iterator[GitHubSettings]:
    with json_server(site.reply) as place:
        yield GitHubSettings(client_id=CLIENT, hostname=place, scheme="http://")


@pytest.fixture
def github(settings: GitHubSettings) -> GitHub:
    return GitHub(settings, SECRET)


def code_from(github: GitHub) -> str:
    return str(httpx.URL(httpx.get(github.login_url(REDIRECT), trust_env=False).headers["location"]).params["code"])


def log_in(github: GitHub) -> ProviderUser:
    return github.finish(REDIRECT, code_from(github))


def test_a_person_keeps_their_number_under_a_new_name_and_loses_groups(github: GitHub, site: GitHubStandIn) -> None:
    person = log_in(github)
    assert (person.identity, person.groups) == (OCTOCAT, (ACME, TEAM))
    site.users[1], site.members = "renamed", set()
    assert github.confirm(person) == ProviderUser(
        ProviderIdentity("github_user", "1", "renamed", "renamed"), (), person.token
    )


def test_a_stolen_code_is_useless_in_another_login(github: GitHub) -> None:
    with pytest.raises(LoginRefused, match="bad_verification_code"):
        github.finish(replace(REDIRECT, verifier="w" * 43), code_from(github))


def test_pages_are_read_up_to_a_bound(github: GitHub, site: GitHubStandIn) -> None:
    site.organisations |= {number: f"org{number}" for number in range(1000, 2200)}
    assert len(log_in(github).groups) == MAX_PAGES * 100 + 1


@pytest.mark.parametrize(
    ("trouble", "verdict"),
    [
        ((401, {"message": "Bad credentials"}, {}), LoginRefused),
        ((403, {"message": "Sorry. Your account was suspended."}, {}), LoginRefused),
        ((403, {"message": "API rate limit exceeded for user ID 1."}, {}), ProviderError),
        ((429, {}, {"Retry-After": "60"}), ProviderError),
        ((502, {}, {}), ProviderError),
        ((200, {"id": "1"}, {}), ProviderError),
    ],
)
def test_only_a_no_is_a_refusal(github: GitHub, site: GitHubStandIn, trouble: Reply, verdict: type[Exception]) -> None:
    person = log_in(github)
    site.trouble = trouble
    with pytest.raises(verdict):
        github.confirm(person)


def test_search_and_find(github: GitHub) -> None:
    token = log_in(github).token
    assert github.search("acme", token) == [ACME, TEAM]
    assert github.search("night", token) == [TEAM]
    assert github.search("octocat", "") == [OCTOCAT]
    assert github.search("../user", token) == []
    assert [github.find(each.type, each.id, token) for each in (OCTOCAT, ACME, TEAM)] == [OCTOCAT, ACME, TEAM]
    assert github.find("github_user", "100", token) is None


def test_a_wrong_secret_shows_before_any_login(github: GitHub, settings: GitHubSettings) -> None:
    github.check()
    with pytest.raises(ProviderError, match="check the app's client id, secret"):
        GitHub(settings, "wrong").check()


def test_long_answers_and_redirects_are_refused(github: GitHub, site: GitHubStandIn) -> None:
    person, asked = log_in(github), list[str]()
    site.trouble = 200, "x" * MAX_RESPONSE_BYTES, {}
    with pytest.raises(ProviderError, match="too long"):
        github.confirm(person)

    def note(path: str, *_: object) -> Reply:
        asked.append(path)
        return 200, {}, {}

    with json_server(note) as elsewhere:
        site.trouble = 302, {}, {"Location": f"http://{elsewhere}/"}
        with pytest.raises(ProviderError, match="status 302"):
            github.confirm(person)
    assert not asked


@pytest.mark.parametrize("hostname", ["git.example", "127.0.0.1.example"])
def test_secrets_leave_the_host_only_encrypted(hostname: str) -> None:
    with pytest.raises(ProviderError, match="without encryption"):
        GitHub(GitHubSettings(client_id=CLIENT, hostname=hostname, scheme="http://"), SECRET).check()


@pytest.mark.parametrize("text", ["https://git.example/path", "127.0.0.1@git.example", "git.example/", "https://a\nb"])
def test_addresses_in_settings_are_checked(text: str) -> None:
    with pytest.raises(ValueError, match="hostname: "):
        GitHubSettings(client_id=CLIENT, hostname=text)
    with pytest.raises(ValueError, match="siteUrl: "):
        GitHubSettings(client_id=CLIENT, site_url=text)


def test_the_certificate_must_be_of_the_given_authority(site: GitHubStandIn, tmp_path: Path) -> None:
    pair, tls = certificate("localhost", days=36500), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    (tmp_path / "pair").write_text(pair.cert + pair.key)
    tls.load_cert_chain(tmp_path / "pair")
    with json_server(site.reply, tls) as place:
        named = place.replace("127.0.0.1", "localhost")
        GitHub(GitHubSettings(client_id=CLIENT, hostname=named, certificate_authority=pair.cert), SECRET).check()
        for hostname, authority in ((named, ""), (named, "no PEM"), (place, pair.cert)):
            with pytest.raises(ProviderError) as caught:
                GitHub(
                    GitHubSettings(client_id=CLIENT, hostname=hostname, certificate_authority=authority), SECRET
                ).check()
            assert caught.value.step == "certificate"
