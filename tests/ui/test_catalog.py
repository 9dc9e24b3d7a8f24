"""The catalog, with a real git server and access control on: the session must also reach `/v1-catalog`."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from scripts.lightlib.cluster import LightCluster, eventually
from tests.fakes.catalogs import GitRepository, template_files
from tests.ui.conftest import NETWORK, PROJECT, address_of, findings_of
from tests.ui.test_access import Admin, log_in

ICON = '<svg xmlns="http://www.w3.org/2000/svg" width="40" height="40">{}<circle cx="20" cy="20" r="20"/></svg>'
COMPOSE = """services:
  web:
    image: wiki:{version}
    environment: {{PASSWORD: $PASSWORD, WORKERS: $WORKERS, MODE: $MODE, DEBUG: $DEBUG}}
    cap_add: [SYS_ADMIN]
"""
QUESTIONS = """.catalog:
  version: "{version}"
  questions:
    - {{variable: PASSWORD, label: Password of the wiki, type: password, generate: password, required: true}}
    - {{variable: WORKERS, label: Workers, type: int, min: 1, max: 8, required: true}}
    - {{variable: MODE, label: Mode, type: enum, options: [open, closed], default: open}}
    - {{variable: DEBUG, label: Debug, type: boolean}}
    - {{variable: PEER, label: Peer, type: service}}
    - {{variable: TOKEN, label: Token, type: password, generate: "jwt:PASSWORD"}}
"""
README = """# Hello
<script>window.owned = 1</script>

<img src="/v1/hosts?stolen" onerror="window.owned = 1">

Some <b onclick="window.owned = 1">inline</b> HTML, ![a picture](/v1/hosts?stolen), **bold** &amp; `<code>`.

- [script](javascript:window.owned=1), [data](data:text/html,x), [relative](/v1/hosts), [ours](http://h1/v1/hosts)
- [good](https://example.org/docs)

"""


@pytest.fixture(scope="module")
def admin(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Admin]:
    with LightCluster(tmp_path_factory.mktemp("catalog"), network=NETWORK) as cluster:
        yield Admin(cluster.found())


def wiki(revision: int, version: str) -> dict[str, str]:
    return {
        "templates/wiki/config.yml": f"name: Wiki\ndescription: Pages for all\ncategory: Docs\nversion: '{version}'\n",
        "templates/wiki/catalogIcon-wiki.svg": ICON.format(""),
        f"templates/wiki/{revision}/docker-compose.yml": COMPOSE.format(version=version),
        f"templates/wiki/{revision}/rancher-compose.yml": QUESTIONS.format(version=version),
    }


def add_source(page: Page, url: str) -> None:
    page.get_by_role("button", name="Add source").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name", exact=True).fill("shop")
    dialog.get_by_label("URL").fill(f"{url}-typo")
    dialog.get_by_role("button", name="Add").click()
    expect(dialog.get_by_role("alert")).to_be_visible()
    dialog.get_by_label("URL").fill(url)
    dialog.get_by_role("button", name="Add").click()
    page.get_by_role("link", name="shop", exact=True).click()


def launch(page: Page) -> str:
    """Launch the wiki from its card, and return its password."""
    expect(page.locator(".templates img")).to_have_js_property("naturalWidth", 40)
    page.get_by_label("Search").fill("pages for")
    expect(page).to_have_url(re.compile(r"source=shop&q=pages\+for"))
    page.get_by_role("link", name="Wiki").click()
    expect(page.get_by_text("Still needed: Workers")).to_be_visible()
    page.get_by_label("Workers").fill("9")
    expect(page.get_by_label("Workers")).to_have_accessible_description(re.compile("at most 8"))
    page.get_by_label("Workers").fill("3")
    page.get_by_label("Mode").select_option("closed")
    page.get_by_label("Debug").check()
    expect(page.get_by_role("region", name="Privileges on your hosts")).to_contain_text("web: capAdd SYS_ADMIN")
    expect(page.get_by_text("Confirm the privileges first")).to_be_visible()
    expect(page.get_by_role("button", name="Launch")).to_be_disabled()
    assert not findings_of(page)
    field = page.get_by_label("Password of the wiki *", exact=True)
    password = field.input_value()
    field.fill("my own")
    expect(page.get_by_text("TOKEN is signed with PASSWORD")).to_be_visible()
    field.fill(password)
    assert password not in page.evaluate("JSON.stringify([sessionStorage, localStorage])")
    page.get_by_label("I trust this template").check()
    page.get_by_role("button", name="Launch").click()
    page.get_by_text("Generated passwords").click()
    expect(page.get_by_text(password)).to_be_visible()
    return password


@pytest.mark.tier(2)
def test_template_is_launched_upgraded_and_rolled_back(page: Page, admin: Admin, tmp_path: Path) -> None:
    repository = GitRepository(tmp_path)
    repository.commit(wiki(0, "1.0"))
    with repository.daemon() as url:
        page.goto(address_of(admin.node, "/admin/catalogs"))
        log_in(page)
        add_source(page, url)
        password = launch(page)
        path = f"{PROJECT}/environments/{page.url.rpartition('/')[2]}"
        answers = admin.ask("GET", path)["environment"]
        sealed = {name: f"${{secret:wiki.{name}.1}}" for name in ("PASSWORD", "TOKEN")}
        assert answers == {**sealed, "WORKERS": "3", "MODE": "closed", "DEBUG": "true", "PEER": ""}
        commit = repository.commit(wiki(1, "2.0"))
        page.get_by_role("link", name="Catalog", exact=True).click()
        page.get_by_role("link", name="Sources").click()
        page.get_by_role("button", name="More: shop").click()
        page.get_by_role("menuitem", name="Refresh").click()
        expect(page.get_by_text(commit[:10])).to_be_visible()
    page.get_by_role("link", name="Applications").click()
    page.get_by_role("link", name="New major version: 2.0").click()
    expect(page.get_by_text("Back up the volumes first")).to_be_visible()
    expect(page.get_by_label("Workers")).to_have_value("3")
    expect(page.get_by_label("Password of the wiki *", exact=True)).to_be_empty()
    page.get_by_label("Peer").select_option("wiki/web")
    expect(page.get_by_role("region", name="Plan")).to_contain_text("wiki:2.0")
    page.get_by_label("I trust this template").check()
    page.get_by_role("button", name="Upgrade").click()
    expect(page.get_by_role("row").filter(has_text="image wiki:2.0")).to_contain_text("Succeeded", timeout=60_000)
    expect(page.get_by_role("link", name="shop/wiki 2.0")).to_be_visible()
    assert admin.ask("GET", path)["environment"] == answers | {"PEER": "wiki/web"}
    assert password not in page.content()
    page.get_by_role("button", name="Roll back").click()
    page.get_by_role("dialog").get_by_role("button", name="Roll back").click()
    expect(page.get_by_text("Rollback to release 1")).to_be_visible()
    link = page.get_by_role("link", name="New major version: 2.0")
    expect(link).to_be_visible()
    expect(page.get_by_role("region", name="Services", exact=True)).to_contain_text("wiki:1.0")
    page.goto(link.evaluate("link => link.href").partition("&version=")[0])
    expect(page.get_by_label("Version", exact=True)).to_have_value("1.0")


def test_hostile_readme_and_icon_run_nothing_and_load_nothing(page: Page, admin: Admin, tmp_path: Path) -> None:
    repository, asked, folder = GitRepository(tmp_path), list[str](), "templates/evil"
    icon = ICON.format('<script>top.owned = 1</script><image href="/v1/hosts?stolen"/>')
    files = {f"{folder}/catalogIcon-evil.svg": icon}
    files[f"{folder}/config.yml"] = "name: <i>Evil</i>\nversion: '1.0'\nprojectURL: javascript:alert(1)\n"
    files[f"{folder}/0/README.md"] = README + ">" * 100 + " deep"
    repository.commit(template_files("evil") | files)
    with repository.daemon() as url:
        admin.ask("POST", "/v1/catalogsources", {"name": "evil", "url": url})
    page.on("request", lambda request: asked.append(request.url))
    admin.open(page, "/env/1a5/catalog/evil:evil")
    expect(page.get_by_role("heading", name="<i>Evil</i>")).to_be_visible()
    readme = page.get_by_role("region", name="README")
    expect(readme).to_contain_text("Some inline HTML, a picture, bold & <code>.")
    expect(readme).to_contain_text("deep")
    expect(readme.locator("script, img, b, [onclick]")).to_have_count(0)
    expect(page.locator("main a[target], .readme a")).to_have_text(["good"])
    expect(page.locator("img.template-icon")).to_have_js_property("naturalWidth", 40)
    assert page.evaluate("window.owned") is None
    assert [each for each in asked if "stolen" in each] == []


@pytest.mark.tier(2)
def test_reload_asks_for_a_typed_password_again(page: Page, admin: Admin) -> None:
    page.on("dialog", lambda question: question.accept())
    admin.open(page, "/env/1a5/catalog/builtin:postgres")
    field = page.get_by_label("Password *", exact=True)
    field.fill("my own password")
    assert "my own" not in page.evaluate("JSON.stringify([sessionStorage, localStorage])")
    page.reload()
    expect(page.get_by_text("Type again, since a reload keeps no passwords: Password")).to_be_visible()
    expect(field).to_be_empty()
    expect(page.get_by_role("button", name="Launch")).to_be_disabled()
    field.fill("my own password")
    expect(page.get_by_role("button", name="Launch")).to_be_enabled()


def test_deleted_application_is_launched_again_with_its_data(page: Page, admin: Admin) -> None:
    def launch_postgres() -> Any:
        expect(page.get_by_role("region", name="Plan")).to_be_visible()
        page.get_by_role("button", name="Launch").click()
        expect(page).to_have_url(re.compile("/apps/stacks/"))
        return admin.ask("GET", f"{PROJECT}/environments/{page.url.rpartition('/')[2]}")

    admin.open(page, "/env/1a5/catalog/builtin:postgres")
    first = launch_postgres()
    path = f"{PROJECT}/environments/{first['id']}"
    eventually(lambda: admin.ask("GET", path)["release"]["state"] == "succeeded", "it runs")
    admin.ask("DELETE", path)
    eventually(lambda: admin.ask("GET", path)["state"] == "removed", "it is removed")
    admin.open(page, "/env/1a5/catalog/builtin:postgres")
    expect(page.get_by_role("alert")).to_contain_text("A deleted stack postgres has left data")
    expect(page.get_by_role("main")).not_to_contain_text("${secret")
    page.get_by_role("button", name="Use its data and passwords").click()
    expect(page.get_by_role("region", name="Privileges on your hosts")).to_contain_text("postgres_data")
    page.get_by_label("I trust this template").check()
    assert launch_postgres()["environment"]["PASSWORD"] == first["environment"]["PASSWORD"]
