"""What the pages say of sessions and rights is true: when a session ends, who is told, and what a person may open."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, Route, expect

from scripts.lightlib.cluster import LightCluster, eventually
from tests.fakes.alerts import Webhook, serving
from tests.ui.conftest import NETWORK, PROJECT, address_of, findings_of, wait_for_event
from tests.ui.test_access import LOGIN, PASSWORD, Admin, log_in
from tests.ui.test_traffic import choose


@pytest.fixture(scope="module")
def admin(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Admin]:
    with LightCluster(tmp_path_factory.mktemp("sessions"), network=NETWORK) as cluster:
        yield Admin(cluster.found())


def add_member(admin: Admin, login: str, role: str) -> str:
    """Make an account that is the first environment's only member beside its owner, and return its id."""
    account = admin.add_user(login)
    owner = {"externalId": "1a1", "externalIdType": "rancher_id", "role": "owner"}
    members = [owner, owner | {"externalId": account, "role": role}]
    admin.ask("POST", f"{PROJECT}?action=setmembers", {"members": members})
    return account


@pytest.mark.tier(2)
def test_change_of_the_password_asks_for_no_login(page: Page, admin: Admin) -> None:
    add_member(admin, "paul", "member")
    page.goto(address_of(admin.node))
    log_in(page, "paul")
    choose(page, "Account", "Change password")
    page.get_by_label("Current password").fill("not it")
    page.get_by_label("New password", exact=True).fill(PASSWORD * 2)
    page.get_by_label("Confirm new password").fill(PASSWORD * 2)
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("alert")).to_have_text("Current password is wrong")
    assert not findings_of(page)

    logins: list[Route] = []
    page.route("**/v1/token", lambda route: logins.append(route) if route.request.post_data else route.continue_())
    page.get_by_label("Current password").fill(PASSWORD)
    with page.expect_response(lambda response: response.status == 401 and "/environments" in response.url):
        page.get_by_role("button", name="Save").click()
    wait_for_event(page, lambda: logins, "the page logs in again")
    page.evaluate("new Promise((done) => requestAnimationFrame(() => setTimeout(done)))")
    assert page.locator("dialog.login").count() == 0
    logins[0].continue_()
    expect(page.get_by_role("dialog")).to_have_count(0)
    page.get_by_role("link", name="Infrastructure").click()
    expect(page.get_by_role("link", name="h1").first).to_be_visible()


def test_login_stays_whatever_keys_are_pressed(page: Page, admin: Admin) -> None:
    admin.open(page)
    expect(page.get_by_role("button", name="Account")).to_be_visible()
    page.context.clear_cookies(name="token")
    expect(page.get_by_text("Your session has ended")).to_be_visible()
    for _ in range(3):
        page.keyboard.press("Escape")
    log_in(page)
    expect(page.get_by_role("heading", name="Overview", exact=True)).to_be_visible()


def test_failed_logout_says_so_and_leaves_nothing(page: Page, admin: Admin) -> None:
    admin.open(page)
    expect(page.get_by_role("button", name="Account")).to_be_visible()
    refusal = {"code": "ServiceUnavailable", "detail": "the cluster has no leader"}
    page.route("**/v1/token", lambda route: route.fulfill(status=503, json=refusal), times=1)
    choose(page, "Account", "Log out")
    expect(page.get_by_role("heading")).to_have_text(["Logged out in this browser only"])
    expect(page.get_by_role("alert")).to_have_text("the cluster has no leader")
    assert not findings_of(page)
    page.get_by_role("button", name="Log in again").click()
    expect(page.get_by_role("form", name="Log in")).to_be_visible()


def test_person_without_an_environment_gets_no_dead_links(page: Page, admin: Admin) -> None:
    admin.add_user("nora")
    page.goto(address_of(admin.node))
    log_in(page, "nora")
    expect(page.get_by_text("You are a member of no environment yet")).to_be_visible()
    expect(page.get_by_role("banner").get_by_role("link")).to_have_text(["Corral", "Environments"])
    page.get_by_role("link", name="Environments").click()
    expect(page.get_by_text("No environments yet")).to_be_visible()


def test_reader_is_offered_only_what_opens_and_learns_that_somebody_is_told(page: Page, admin: Admin) -> None:
    add_member(admin, "rolf", "readonly")
    with serving(Webhook()) as hook:
        receiver = admin.ask("POST", "/v1/alertreceivers", {"name": "all", "url": hook.url})
        page.goto(address_of(admin.node, "/env/1a5/alerts"))
        log_in(page, "rolf")
        expect(page.get_by_text("The cluster's receivers are told of problems")).to_be_visible()
        admin.ask("DELETE", f"/v1/alertreceivers/{receiver['id']}")
    page.reload()
    expect(page.get_by_text("Nobody is told of problems yet")).to_be_visible()
    page.get_by_role("button", name="Find").click()
    page.get_by_role("combobox").fill("accounts")
    expect(page.get_by_text("No results.")).to_be_visible()


def test_keys_of_an_account_are_seen_before_it_is_activated(page: Page, admin: Admin) -> None:
    account = add_member(admin, "kim", "member")
    session = admin.node.ask("POST", "/v1/token", {"code": f"kim:{PASSWORD}"}).body["jwt"]
    for path, name in (("/v1", "laptop"), (PROJECT, "builds")):
        admin.node.ask("POST", f"{path}/apikeys", {"name": name}, headers={"Authorization": f"Bearer {session}"})
    admin.ask("POST", f"{PROJECT}/apikeys", {"name": "of another"})
    admin.ask("POST", f"/v1/accounts/{account}?action=deactivate")
    admin.open(page, "/admin/accounts")
    choose(page, "More: kim", "Activate")
    dialog = page.get_by_role("dialog", name="Keys of kim")
    expect(dialog.locator("td.main")).to_have_text(["laptop", "builds"])
    assert not findings_of(page)
    choose(page, "More: laptop", "Delete")
    page.get_by_role("button", name="Delete", exact=True).click()
    expect(dialog.locator("td.main")).to_have_text(["builds"])
    dialog.get_by_role("button", name="Activate").click()
    expect(page.get_by_role("row", name="kim").get_by_text("active", exact=True)).to_be_visible()


def test_audit_log_is_searched_by_the_name_of_a_deleted_service(page: Page, admin: Admin) -> None:
    stack = admin.ask("POST", f"{PROJECT}/environments", {"name": "shop", "dockerCompose": "cart: {image: a}"})
    [service] = admin.ask("GET", f"{PROJECT}/environments/{stack['id']}/services")["data"]
    admin.ask("DELETE", f"{PROJECT}/services/{service['id']}")
    eventually(lambda: len(admin.ask("GET", "/v1/auditlogs?of=cart")["data"]) == 2, "both entries are written")
    admin.open(page, "/admin/audit-logs?filter=shop/cart")
    expect(page.locator("tbody > tr")).to_have_text(
        [re.compile(rf"service delete\s*shop/cart\s*Default\s*{LOGIN}"), re.compile(r"stack create\s*shop \(cart\)")]
    )
