"""Access control, from the first visit on: the first login, sessions, accounts, members of environments, and keys."""

import re
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, BrowserContext, Page, expect

from node.api.calls.browser import split_session
from scripts.lightlib.cluster import LightCluster, LightNode, eventually
from tests.ui.conftest import NETWORK, PROJECT, address_of, other_site, profile

LOGIN, PASSWORD = "tonybai", "a good password"


@pytest.fixture(scope="module")
def open_node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightNode]:
    """A host whose access control is off, until the first test or `admin` turns it on."""
    with LightCluster(tmp_path_factory.mktemp("access"), network=NETWORK) as cluster:
        yield cluster.found()


class Admin:
    """The administrator, with one session for all tests: each login computes a slow hash."""

    def __init__(self, node: LightNode) -> None:
        self.node = node
        if node.ask("GET", "/v1/projects").status != 401:
            node.ask("POST", "/v1/localauthconfigs", {"enabled": True, "username": LOGIN, "password": PASSWORD})
        self._session = node.ask("POST", "/v1/token", {"code": f"{LOGIN}:{PASSWORD}"}).body["jwt"]

    def ask(self, method: str, path: str, body: object = None) -> Any:
        answer = self.node.ask(method, path, body, headers={"Authorization": f"Bearer {self._session}"})
        assert answer.status < 300, answer.body
        return answer.body

    def add_user(self, login: str) -> str:
        account = self.ask("POST", "/v1/accounts", {"kind": "user", "name": login})["id"]
        self.ask("POST", "/v1/passwords", {"accountId": account, "publicValue": login, "secretValue": PASSWORD})
        return str(account)

    def open(self, page: Page, path: str = "/") -> None:
        """Open a page, logged in."""
        for_page, for_cookie = split_session(self._session)
        page.context.add_cookies([{"name": "token", "value": for_cookie, "url": address_of(self.node)}])
        page.goto(address_of(self.node, f"{path}#session={for_page}"))


@pytest.fixture(scope="module")
def admin(open_node: LightNode) -> Admin:
    return Admin(open_node)


@pytest.fixture
def node(admin: Admin) -> LightNode:
    """The host, with access control on."""
    return admin.node


def try_login(page: Page, password: str, login: str = LOGIN) -> None:
    form = page.get_by_role("form", name="Log in")
    form.get_by_label("Username", exact=True).fill(login)
    form.get_by_label("Password").fill(password)
    form.get_by_role("button").click()


def log_in(page: Page, login: str = LOGIN) -> None:
    try_login(page, PASSWORD, login)
    expect(page.get_by_role("form", name="Log in")).to_have_count(0)


def expect_no_changes_offered(page: Page) -> None:
    # Until the page has read the rights it offers nothing at all.
    expect(page.get_by_role("navigation", name="Main menu")).to_have_attribute("aria-busy", "false")
    expect(page.get_by_role("link", name="Admin")).to_have_count(0)
    expect(page.get_by_role("link", name="Environments")).to_have_attribute("href", "/settings/env")
    for role in ("button", "link"):
        expect(page.get_by_role(role, name=re.compile("^Add"))).to_have_count(0)


@pytest.mark.tier(2)
def test_first_visit_warns_until_access_control_is_on(page: Page, open_node: LightNode) -> None:
    node, context = open_node, page.context
    page.goto(address_of(node))
    expect(page.get_by_text("every visitor of this page is an administrator")).to_be_visible()
    page.get_by_role("link", name="Admin").click()
    page.get_by_label("Username", exact=True).fill(LOGIN)
    page.get_by_label("Password", exact=True).fill(PASSWORD)
    page.get_by_label("Confirm password").fill(PASSWORD)
    page.get_by_role("button", name="Turn on access control").click()
    expect(page.get_by_role("button", name="Account")).to_contain_text(LOGIN)
    expect(page.get_by_text("access control is off")).to_have_count(0)
    assert node.ask("GET", "/v1/projects").status == 401
    assert any(cookie["name"] == "token" and cookie["httpOnly"] for cookie in context.cookies())
    assert PASSWORD not in page.content()


@pytest.mark.tier(2)
def test_what_another_port_is_sent_does_not_open_the_api(page: Page, node: LightNode) -> None:
    page.goto(address_of(node))
    log_in(page)
    with other_site(node.address, "a container") as port:
        answer = page.goto(f"http://{node.name}:{port}/v1/accounts")
    sent = answer.request.all_headers()
    assert "token=" in sent["cookie"]
    assert node.ask("GET", "/v1/accounts", headers={"Cookie": sent["cookie"]}).status == 401


def test_wrong_passwords_have_to_wait(page: Page, node: LightNode) -> None:
    page.goto(address_of(node))
    button = page.get_by_role("form", name="Log in").get_by_role("button")
    # The wait may be over before a slow test looks.
    button.evaluate("""(button) => {
        window.shown = [];
        new MutationObserver(() => shown.push([button.textContent, button.disabled]))
            .observe(button, { subtree: true, childList: true, characterData: true });
    }""")
    for _ in range(12):
        with page.expect_response(lambda response: response.request.method == "POST") as answer:
            try_login(page, "wrong")
        expect(page.get_by_role("alert")).to_be_visible()
        if answer.value.status == 429:
            break
    assert answer.value.status == 429
    eventually(lambda: page.evaluate("shown.length > 1"), "the wait is shown, and ends")
    expect(button).to_be_enabled()
    first, *_, last = page.evaluate("shown")
    assert (first, last) == ([f"Wait {answer.value.headers['retry-after']} s", True], ["Log in", False])
    log_in(page)
    expect(page.get_by_role("heading", name="Overview", exact=True)).to_be_visible()


@pytest.mark.tier(2)
def test_form_survives_that_the_session_ends(page: Page, admin: Admin) -> None:
    admin.open(page)
    page.get_by_role("link", name="Add service").click()
    page.get_by_label("Image").fill("nginx")
    page.get_by_label("Stack").fill("shop")
    page.context.clear_cookies(name="token")
    page.reload()
    log_in(page)
    expect(page.get_by_label("Image")).to_have_value("nginx")
    create = page.get_by_role("button", name="Create").element_handle()
    page.context.clear_cookies(name="token")
    # Another request may be refused first, and then the login covers the button.
    create.dispatch_event("click")
    log_in(page)
    expect(page).not_to_have_url(re.compile("add-service"))
    page.get_by_role("link", name="Applications").click()
    expect(page.get_by_role("heading", name="Stacks", exact=True)).to_be_visible()
    expect(page.get_by_role("link", name="shop")).to_be_visible()


def test_nothing_is_left_after_the_logout(page: Page, admin: Admin) -> None:
    admin.ask("POST", f"{PROJECT}/environments", {"name": "payroll"})
    page.goto(address_of(admin.node, "/env/1a5/apps/stacks"))
    log_in(page)
    expect(page.get_by_role("link", name="payroll")).to_be_visible()
    page.get_by_role("button", name="Account").click()
    page.get_by_role("menuitem", name="Log out").click()
    expect(page.get_by_role("form", name="Log in")).to_be_visible()
    expect(page.get_by_text("payroll")).to_have_count(0)


def test_accounts_are_added_and_locked(page: Page, admin: Admin) -> None:
    admin.open(page, "/admin/accounts")
    expect(page.get_by_role("row", name=LOGIN)).to_contain_text("administrator")
    page.get_by_role("button", name="Add account").click()
    form = page.get_by_role("dialog")
    form.get_by_label("Username").fill("bob")
    form.get_by_label("New password", exact=True).fill(PASSWORD)
    form.get_by_label("Confirm new password").fill(PASSWORD)
    form.get_by_role("button", name="Create").click()
    bob = page.get_by_role("row", name="bob")
    expect(bob.get_by_text("active", exact=True)).to_be_visible()
    page.get_by_role("button", name="More: bob").click()
    page.get_by_role("menuitem", name="Deactivate").click()
    expect(bob.get_by_text("inactive", exact=True)).to_be_visible()
    page.get_by_role("button", name="More: bob").click()
    page.get_by_role("menuitem", name="Activate").click()
    form.get_by_role("button", name="Activate").click()
    expect(bob.get_by_text("active", exact=True)).to_be_visible()


@pytest.mark.tier(2)
def test_member_who_may_only_read_is_offered_no_changes(page: Page, admin: Admin) -> None:
    admin.add_user("carol")
    admin.open(page, "/settings/env")
    switcher = page.get_by_role("button", name="Environment:")
    page.get_by_role("link", name="Default", exact=True).click()
    page.get_by_label("Name", exact=True).fill("dev")
    page.get_by_role("button", name="Save", exact=True).click()
    expect(switcher).to_contain_text("dev")
    page.get_by_role("link", name="All environments").click()
    page.get_by_role("link", name="Add environment").click()
    page.get_by_label("Name", exact=True).fill("test")
    page.get_by_label("Add a member").fill("car")
    page.get_by_role("button", name="+ carol").click()
    page.get_by_label("Role of carol").select_option("readonly")
    page.get_by_role("button", name="Create").click()
    page.get_by_role("link", name="test", exact=True).click()
    expect(page.get_by_label("Role of carol")).to_have_value("readonly")

    page.context.clear_cookies(name="token")
    page.goto(address_of(admin.node))
    log_in(page, "carol")
    expect(switcher).to_contain_text("test")
    expect(page.get_by_text("First steps")).to_be_visible()
    expect_no_changes_offered(page)
    page.get_by_role("link", name="API").click()
    expect(page.get_by_text("No keys yet")).to_be_visible()
    expect_no_changes_offered(page)


def test_new_role_counts_at_once(page: Page, admin: Admin) -> None:
    member = {"externalId": admin.add_user("dave"), "externalIdType": "rancher_id", "role": "readonly"}
    owner = {**member, "externalId": "1a1", "role": "owner"}
    project = admin.ask("POST", "/v1/projects", {"name": "roles", "members": [owner, member]})["id"]
    page.goto(address_of(admin.node))
    log_in(page, "dave")
    expect(page.get_by_text("First steps")).to_be_visible()
    expect_no_changes_offered(page)
    admin.ask("POST", f"/v1/projects/{project}/?action=setmembers", {"members": [owner, {**member, "role": "owner"}]})
    expect(page.get_by_role("link", name="Add service")).to_be_visible()
    page.goto(address_of(admin.node, f"/settings/env/{project}"))
    expect(page.get_by_label("Description")).to_be_enabled()
    expect(page.get_by_label("Name", exact=True)).to_be_disabled()


def test_restricted_member_can_only_read_balancers(page: Page, admin: Admin) -> None:
    member = {"externalId": admin.add_user("rita"), "externalIdType": "rancher_id", "role": "restricted"}
    members = [{**member, "externalId": "1a1", "role": "owner"}, member]
    project = f"/v1/projects/{admin.ask('POST', '/v1/projects', {'name': 'guarded', 'members': members})['id']}"
    stack = admin.ask("POST", f"{project}/environments", {"name": "web"})["id"]
    admin.ask("POST", f"{project}/loadbalancerservices", {"name": "lb", "environmentId": stack})
    page.goto(address_of(admin.node))
    log_in(page, "rita")
    page.get_by_role("link", name="Applications").click()
    page.get_by_role("button", name="Add another kind of service").click()
    expect(page.get_by_role("menuitem")).to_have_text(["Add alias", "Add external service"])
    page.keyboard.press("Escape")
    page.get_by_role("link", name="lb", exact=True).click()
    expect(page.get_by_text("None of its containers runs.")).to_be_visible()
    expect(page.get_by_role("link", name=re.compile(r"Edit rules|Upgrade"))).to_have_count(0)
    page.get_by_role("button", name="More: lb").click()
    expect(page.get_by_role("menuitem")).to_have_text([re.compile(r"^Copy")])


def test_tab_of_one_account_is_not_left_to_the_next(page: Page, context: BrowserContext, admin: Admin) -> None:
    admin.add_user("erin")
    page.goto(address_of(admin.node, "/env/1a5/apps/add-service"))
    log_in(page)
    page.get_by_label("Image").fill("private")
    other = context.new_page()
    # Not one of the pages: it would load itself again in the middle of the script.
    other.goto(address_of(admin.node, "/v1"))
    code = {"code": f"erin:{PASSWORD}", "authProvider": "localauthconfig", "cookie": True}
    # Faster than a person, so that the first tab does not see the time without a login.
    switch = """async code => {
        const headers = { 'X-API-CSRF': /CSRF=([^;]*)/.exec(document.cookie)[1], Accept: 'application/json' }
        await fetch('/v1/token', { method: 'DELETE', headers: { ...headers, 'X-API-Session': localStorage.session } })
        const answer = await fetch('/v1/token', { method: 'POST', headers, body: JSON.stringify(code) })
        localStorage.session = answer.headers.get('X-API-Session')
    }"""
    other.evaluate(switch, code)
    expect(page.get_by_role("button", name="Account")).to_contain_text("erin")
    expect(page.get_by_label("Image")).to_have_count(0)
    assert "private" not in page.evaluate("JSON.stringify(sessionStorage)")


def test_tabs_keep_their_environments(page: Page, context: BrowserContext, admin: Admin) -> None:
    _, right = (admin.ask("POST", "/v1/projects", {"name": name})["id"] for name in ("left", "right"))
    admin.open(page, "/settings/env")
    page.get_by_role("button", name="More: left").click()
    page.get_by_role("menuitem", name="Open").click()
    expect(page.get_by_role("button", name="Environment:")).to_contain_text("left")
    other = context.new_page()
    admin.open(other, f"/env/{right}/apps/stacks")
    for tab, name in ((page, "left"), (other, "right")):
        tab.reload()
        expect(tab.get_by_role("button", name="Environment:")).to_contain_text(name)


@pytest.mark.tier(2)
def test_secret_of_a_key_is_shown_once(page: Page, admin: Admin, node: LightNode) -> None:
    admin.open(page, "/env/1a5/infra/hosts")
    page.get_by_role("link", name="API", exact=True).click()
    page.get_by_role("button", name="Add key").click()
    page.get_by_role("dialog").get_by_label("Name").fill("builder")
    page.get_by_role("dialog").get_by_role("button", name="Create").click()
    window = page.get_by_role("dialog", name="Save this key now")
    key = window.get_by_text("curl -u").inner_text().split()[2]
    secret = key.partition(":")[2]
    window.get_by_role("button", name="Copy the secret key").click()
    for _ in range(2):
        page.keyboard.press("Escape")
        page.evaluate("new Promise((done) => { addEventListener('popstate', () => done()); history.back() })")
        assert page.evaluate("location.pathname") == "/env/1a5/api"
    expect(window).to_be_visible()
    window.get_by_label("I have saved the secret").check()
    window.get_by_role("button", name="Done").click()
    expect(page.get_by_role("row", name="builder")).to_contain_text("active")
    assert secret not in page.content()
    page.get_by_role("button", name="Find").click()
    expect(page.get_by_role("combobox", name="Go to")).to_be_focused()
    page.keyboard.press("Control+V")
    expect(page.get_by_role("combobox", name="Go to")).to_have_value(secret)
    known = node.ask("GET", "/v1/apikeys", headers={"Authorization": f"Basic {b64encode(key.encode()).decode()}"})
    assert known.status == 200
    assert secret not in str(known.body)


def test_first_login_of_a_new_cluster_is_made_with_the_key_that_its_start_printed(
    page: Page, browser: Browser, tmp_path: Path
) -> None:
    faults: list[str] = []
    with LightCluster(tmp_path, network=NETWORK) as cluster, profile(browser, faults) as elsewhere:
        node = cluster.found("--api-http", "anywhere")
        page.goto(address_of(node))
        other = elsewhere.new_page()
        other.goto(address_of(node))
        expect(other.get_by_role("form", name="Create admin account")).to_be_visible()
        form = page.get_by_role("form", name="Create admin account")
        form.get_by_label("Access key").fill(cluster.access_key)
        form.get_by_label("Secret key").fill("wrong")
        form.get_by_label("Username", exact=True).fill(LOGIN)
        form.get_by_label("Password", exact=True).fill(PASSWORD)
        form.get_by_label("Confirm password").fill(PASSWORD)
        form.get_by_role("button").click()
        expect(form.get_by_role("alert")).to_contain_text("not the key of an administrator")
        form.get_by_label("Secret key").fill(cluster.secret_key)
        form.get_by_role("button").click()
        expect(page.get_by_role("heading", name="Overview", exact=True)).to_be_visible()
        assert cluster.secret_key not in page.content()
        expect(other.get_by_role("form", name="Log in")).to_be_visible()
    assert not faults


def test_administrator_allows_host_privileges_and_makes_a_key_with_limits(page: Page, admin: Admin) -> None:
    project = admin.ask("POST", "/v1/projects", {"name": "limits"})["id"]
    admin.ask("POST", f"/v1/projects/{project}/environments", {"name": "blog"})
    admin.open(page, f"/settings/env/{project}")
    expect(page.get_by_label("Allow host privileges")).not_to_be_checked()
    page.get_by_label("Allow host privileges").check()
    page.get_by_role("button", name="Save", exact=True).click()
    eventually(lambda: admin.ask("GET", f"/v1/projects/{project}")["allowHostPrivileges"] or None, "it is saved")

    admin.open(page, f"/env/{project}/api")
    page.get_by_role("button", name="Add key").click()
    page.get_by_label("Name", exact=True).fill("deploy")
    for label, choice in {"Role": "restricted", "May change": "blog", "Expires": "in 90 days"}.items():
        page.get_by_label(label).select_option(label=choice)
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_text("restricted, blog, until 20")).to_be_attached()


def test_link_to_the_command_line_works_with_a_session(page, admin):
    admin.open(page, "/env/1a5/api?open=command-line")
    with page.expect_download() as download:
        page.get_by_role("link", name="Download the package").click()
    assert download.value.failure() is None


def test_page_with_the_clusters_certificate_names_the_address_that_other_clients_can_use(page, node):
    page.goto(address_of(node, "/env/1a5/api").replace("http:", "https:"))
    log_in(page)
    expect(page.get_by_text(address_of(node, PROJECT), exact=True)).to_be_visible()
