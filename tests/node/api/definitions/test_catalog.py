"""Sources of catalogs and the setting `catalog.url`; tests/light has them with git."""

import pytest
import trio
from trio.testing import MockClock

from node.commands import ReportCatalogRefresh
from node.state.tables.catalog import MAX_SOURCES, sources_of
from tests.fakes.sites import Site
from tests.node.api.client import Client

SOURCES, SETTING = "/v1/catalogsources", "/v1/settings/catalog.url"
URL = "https://git.example/shop.git"
PRIVATE = {"name": "shop", "url": URL, "branch": "stable", "username": "ada", "password": "open sesame"}


def admin() -> tuple[Site, Client]:
    site = Site()
    return site, Client(site, is_local=True)


@pytest.mark.parametrize(
    ("field", "value"),
    [
        *(("url", each) for each in ("file:///etc", "ext::sh -c id", "/srv/git", "--upload-pack=id", "git@host:x")),
        *(("url", each) for each in ("ssh://host/x", "https://ada:pw@host/x", "git://-oProxy/x", f"{URL}\n")),
        ("url", "git://git.example/has-no-logins"),
        ("branch", "--all"),
        ("branch", "main:other"),
        ("name", "builtin"),
        ("name", "../up"),
        ("name", "a:b"),
    ],
)
async def test_what_git_or_an_id_could_misread_is_refused(field: str, value: str) -> None:
    answer = await admin()[1].post(SOURCES, {**PRIVATE, field: value})
    assert (answer.status, answer.body["fieldName"]) == (422, field)


async def test_password_is_never_shown_and_goes_to_no_other_url() -> None:
    site, client = admin()
    made = await client.make(SOURCES, PRIVATE)
    own, secret = made["links"]["self"], site.state.catalog_sources[1].secret
    assert "sesame" not in f"{made} {client.audited} {site.state}"
    assert (await client.ask("PUT", own, {**made, "branch": "next"})).body["branch"] == "next"
    assert site.state.catalog_sources[1].secret == secret
    assert (await client.ask("PUT", own, {"url": "https://evil.example/x"})).body["fieldName"] == "password"
    assert (await client.ask("PUT", own, {"url": "https://other.example/x", "username": ""})).status == 200
    assert site.state.catalog_sources[1].secret is None


async def test_setting_reads_and_writes_the_rows() -> None:
    site, client = admin()
    assert (await client.get(SETTING)).body["value"] == ""
    await client.make(SOURCES, PRIVATE)
    await client.make(SOURCES, {**PRIVATE, "name": "moved"})
    await client.make(SOURCES, {"name": "old", "url": URL})
    kept = site.state.catalog_sources[1]
    answer = await client.ask("PUT", SETTING, {"value": f"shop={URL}, moved=https://new.example/x,git://h/y"})
    assert answer.body["value"] == f"shop={URL},moved=https://new.example/x,library=git://h/y"
    assert (site.state.catalog_sources[1], site.state.catalog_sources[2].secret) == (kept, None)
    before = site.state
    for wrong in ("a=git://h/x,a=git://h/y", "a=file:///etc", '{"catalogs": {}}', f"Shop={URL},shop={URL}"):
        assert (await client.ask("PUT", SETTING, {"value": wrong})).status == 422
    assert site.state is before
    await client.ask("DELETE", SETTING, None)
    assert not sources_of(site.state)


async def test_number_of_sources_is_bounded() -> None:
    _, client = admin()
    for number in range(MAX_SOURCES):
        await client.make(SOURCES, {"name": f"s{number}", "url": URL})
    assert (await client.post(SOURCES, {"name": "more", "url": URL})).body["code"] == "MaxLimitExceeded"


async def test_slow_refresh_says_nothing_about_a_newer_url(autojump_clock: MockClock) -> None:
    site, client = admin()
    made = await client.make(SOURCES, {"name": "shop", "url": URL})
    late = ReportCatalogRefresh(id=1, after=site.state.catalog_sources[1].fetched, error="down")
    site.apply(late)
    assert (await client.get(made["links"]["self"])).body["transitioningMessage"] == "down"
    await trio.sleep(1)
    await client.ask("PUT", made["links"]["self"], {"url": "https://new.example/x"})
    site.apply(late)
    assert (await client.get(made["links"]["self"])).body["error"] is None


async def test_known_sources_can_be_added_as_they_are_listed() -> None:
    site, client = admin()
    known = (await client.get("/v1/knowncatalogsources")).data
    assert not sources_of(site.state)
    for each in known:
        await client.make(SOURCES, {"name": each["name"], "url": each["url"]})
    assert list(sources_of(site.state)) == ["community", "dokploy"]
