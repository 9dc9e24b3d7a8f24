"""Access control, from the first visit on: the first login, sessions, accounts, members of environments, and keys."""

import re
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, BrowserContext, Page, expect

from scripts.lightlib.cluster import LightCluster, LightNode
from tests.ui.conftest import NETWORK, address_of

LOGIN, PASSWORD = "tonybai", "a good password"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightNode]:
    """A host whose access control the first test turns on."""
    with LightCluster(tmp_path_factory.mktemp("access"), network=NETWORK) as cluster:
        yield cluster.found()


def log_in(page: Page, password: str = PASSWORD, login: str = LOGIN) -> None:
    form = page.get_by_role("form", name="Log in")
    form.get_by_label("Login", exact=True).fill(login)
    form.get_by_label("Password").fill(password)
    form.get_by_role("button").click()


def test_first_visit_warns_until_access_control_is_on(page: Page, context: BrowserContext, node: LightNode) -> None:
    page.goto(address_of(node))
    expect(page.get_by_text("every visitor of this page is an administrator")).to_be_visible()
    page.get_by_role("link", name="Admin").click()
    page.get_by_label("Login", exact=True).fill(LOGIN)
    page.get_by_label("Password", exact=True).fill(PASSWORD)
    page.get_by_label("Password again").fill(PASSWORD)
    page.get_by_role("button", name="Turn on access control").click()
    expect(page.get_by_role("button", name="Account")).to_contain_text(LOGIN)
    expect(page.get_by_text("access control is off")).to_have_count(0)
    assert node.ask("GET", "/v1/projects").status == 401
    assert any(cookie["name"] == "token" and cookie["httpOnly"] for cookie in context.cookies())
    assert PASSWORD not in page.content()


def test_wrong_passwords_have_to_wait(page: Page, node: LightNode) -> None:
    page.goto(address_of(node))
    button = page.get_by_role("form", name="Log in").get_by_role("button")
    waits = page.get_by_role("button", name="Wait")
    for _ in range(8):
        log_in(page, "wrong")
        expect(page.get_by_role("alert")).to_be_visible()
        if waits.count():
            break
    expect(waits).to_be_disabled()
    expect(button).to_be_enabled()
    log_in(page)
    expect(page.get_by_role("heading", name="Stacks", exact=True)).to_be_visible()


def test_form_survives_that_the_session_ends(page: Page, node: LightNode) -> None:
    page.goto(address_of(node))
    log_in(page)
    page.get_by_role("link", name="Add service").click()
    page.get_by_label("Image").fill("nginx")
    page.get_by_label("Stack").fill("shop")
    page.context.clear_cookies(name="token")
    page.reload()
    log_in(page)
    expect(page.get_by_label("Image")).to_have_value("nginx")
    page.context.clear_cookies(name="token")
    page.get_by_role("button", name="Create").click()
    log_in(page)
    expect(page).not_to_have_url(re.compile("add-service"))
    page.goto(address_of(node))
    expect(page.get_by_role("link", name="shop")).to_be_visible()


def test_nothing_is_left_after_the_logout(page: Page, node: LightNode) -> None:
    page.goto(address_of(node))
    log_in(page)
    expect(page.get_by_role("link", name="shop")).to_be_visible()
    page.get_by_role("button", name="Account").click()
    page.get_by_role("menuitem", name="Log out").click()
    expect(page.get_by_role("form", name="Log in")).to_be_visible()
    expect(page.get_by_text("shop")).to_have_count(0)


def test_accounts_are_added_and_locked(page: Page, node: LightNode) -> None:
    page.goto(address_of(node, "/admin/accounts"))
    log_in(page)
    expect(page.get_by_role("row", name=LOGIN)).to_contain_text("administrator")
    page.get_by_role("button", name="Add account").click()
    form = page.get_by_role("dialog")
    form.get_by_label("Login").fill("bob")
    form.get_by_label("New password", exact=True).fill(PASSWORD)
    form.get_by_label("New password again").fill(PASSWORD)
    form.get_by_role("button", name="Create").click()
    bob = page.get_by_role("row", name="bob")
    expect(bob).to_contain_text("active")
    for action, state in (("Deactivate", "inactive"), ("Activate", "active")):
        page.get_by_role("button", name="More: bob").click()
        page.get_by_role("menuitem", name=action, exact=True).click()
        expect(bob.get_by_text(state, exact=True)).to_be_visible()


def test_member_who_may_only_read_is_offered_no_changes(page: Page, node: LightNode) -> None:
    page.goto(address_of(node, "/settings/env"))
    log_in(page)
    switcher = page.get_by_role("button", name="Environment:")
    page.get_by_role("link", name="Default", exact=True).click()
    page.get_by_label("Name", exact=True).fill("dev")
    page.get_by_role("button", name="Save", exact=True).click()
    expect(switcher).to_contain_text("dev")
    page.get_by_role("link", name="All environments").click()
    page.get_by_role("link", name="Add environment").click()
    page.get_by_label("Name", exact=True).fill("test")
    page.get_by_label("Add a member").fill("bo")
    page.get_by_role("button", name="+ bob").click()
    page.get_by_label("Role of bob").select_option("readonly")
    page.get_by_role("button", name="Create").click()
    page.get_by_role("link", name="test", exact=True).click()
    expect(page.get_by_label("Role of bob")).to_have_value("readonly")

    page.context.clear_cookies(name="token")
    page.goto(address_of(node))
    log_in(page, login="bob")
    expect(switcher).to_contain_text("test")
    expect(page.get_by_text("No stacks yet")).to_be_visible()
    expect(page.get_by_role("button", name="Add")).to_have_count(0)
    page.get_by_role("link", name="API").click()
    expect(page.get_by_text("No keys yet")).to_be_visible()
    expect(page.get_by_role("button", name="Add key")).to_have_count(0)


def test_new_role_counts_at_once(page: Page, node: LightNode) -> None:
    page.goto(address_of(node))
    log_in(page, login="bob")
    expect(page.get_by_text("No stacks yet")).to_be_visible()
    add = page.get_by_role("link", name="Add service").first
    expect(add).to_have_count(0)
    session = node.ask("POST", "/v1/token", {"code": f"{LOGIN}:{PASSWORD}"}).body["jwt"]
    owner, project = {"Authorization": f"Bearer {session}"}, f"/v1/projects/{page.url.split('/')[4]}"
    members = node.ask("GET", f"{project}/projectmembers", headers=owner).body["data"]
    changed = [{**member, "role": "owner"} for member in members]
    assert node.ask("POST", f"{project}/?action=setmembers", {"members": changed}, headers=owner).status == 202
    expect(add).to_be_visible()


def test_tab_of_one_account_is_not_left_to_the_next(page: Page, context: BrowserContext, node: LightNode) -> None:
    page.goto(address_of(node, "/env/1a5/apps/add-service"))
    log_in(page)
    page.get_by_label("Image").fill("private")
    other = context.new_page()
    other.goto(address_of(node))
    code = {"code": f"bob:{PASSWORD}", "authProvider": "localauthconfig", "cookie": True}
    # Faster than a person, so that the first tab does not see that nobody was logged in.
    switch = """async code => {
        const headers = { 'X-API-CSRF': /CSRF=([^;]*)/.exec(document.cookie)[1], Accept: 'application/json' }
        await fetch('/v1/token', { method: 'DELETE', headers })
        await fetch('/v1/token', { method: 'POST', headers, body: JSON.stringify(code) })
    }"""
    other.evaluate(switch, code)
    expect(page.get_by_role("button", name="Account")).to_contain_text("bob")
    expect(page.get_by_label("Image")).to_have_count(0)
    assert "private" not in page.evaluate("JSON.stringify(sessionStorage)")


def test_tabs_keep_their_environments(page: Page, context: BrowserContext, node: LightNode) -> None:
    page.goto(address_of(node, "/settings/env"))
    log_in(page)
    page.get_by_role("button", name="More: test").click()
    page.get_by_role("menuitem", name="Open").click()
    other = context.new_page()
    other.goto(address_of(node, "/env/1a5/apps/stacks"))
    for tab, name in ((page, "test"), (other, "dev")):
        tab.reload()
        expect(tab.get_by_role("button", name="Environment:")).to_contain_text(name)


def test_secret_of_a_key_is_shown_once(page: Page, node: LightNode) -> None:
    page.goto(address_of(node, "/env/1a5/api"))
    log_in(page)
    page.get_by_role("button", name="Add key").click()
    page.get_by_role("dialog").get_by_label("Name").fill("ci")
    page.get_by_role("dialog").get_by_role("button", name="Create").click()
    window = page.get_by_role("dialog", name="Save this key now")
    key = window.get_by_text("curl -u").inner_text().split()[2]
    secret = key.partition(":")[2]
    window.get_by_role("button", name="Copy the secret key").click()
    for _ in range(2):
        page.keyboard.press("Escape")
    expect(window).to_be_visible()
    window.get_by_label("I have saved the secret").check()
    window.get_by_role("button", name="Done").click()
    expect(page.get_by_role("row", name="ci")).to_contain_text("active")
    assert secret not in page.content()
    page.get_by_role("button", name="Find").click()
    page.keyboard.press("Control+V")
    expect(page.get_by_role("combobox", name="Go to")).to_have_value(secret)
    known = node.ask("GET", "/v1/apikeys", headers={"Authorization": f"Basic {b64encode(key.encode()).decode()}"})
    assert known.status == 200
    assert secret not in str(known.body)


def test_first_login_of_a_new_cluster_is_made_with_the_key_that_its_start_printed(
    page: Page, browser: Browser, tmp_path: Path
) -> None:
    with LightCluster(tmp_path, network=NETWORK) as cluster:
        node = cluster.found("--api-http", "anywhere")
        page.goto(address_of(node))
        other = browser.new_page()
        other.goto(address_of(node))
        expect(other.get_by_role("form", name="Make the first login")).to_be_visible()
        form = page.get_by_role("form", name="Make the first login")
        form.get_by_label("Access key").fill(cluster.access_key)
        form.get_by_label("Secret key").fill("wrong")
        form.get_by_label("Login", exact=True).fill(LOGIN)
        form.get_by_label("Password", exact=True).fill(PASSWORD)
        form.get_by_label("Password again").fill(PASSWORD)
        form.get_by_role("button").click()
        expect(form.get_by_role("alert")).to_contain_text("not the key of an administrator")
        form.get_by_label("Secret key").fill(cluster.secret_key)
        form.get_by_role("button").click()
        expect(page.get_by_role("heading", name="Stacks", exact=True)).to_be_visible()
        assert cluster.secret_key not in page.content()
        expect(other.get_by_role("form", name="Log in")).to_be_visible()
        other.close()
