"""Remedies as buttons, and the screens of backups, standbys, clones, renames and roles."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, Route, expect

from scripts.lightlib.cluster import LightCluster, LightNode, eventually
from tests.ui.conftest import NETWORK, PROJECT, address_of, findings_of, wait_state
from tests.ui.test_access import Admin, log_in
from tests.ui.test_recovery import PASSPHRASE, add_snapshot, choose, run_service

OVERVIEW = "/env/1a5/overview"


def confirm(page: Page, verb: str) -> None:
    """Press the button of the open dialog, once everybody could use it, and wait until it has closed."""
    button = page.get_by_role("dialog").get_by_role("button", name=verb, exact=True)
    expect(button).to_be_enabled()
    assert not findings_of(page)
    button.click()
    expect(page.get_by_role("dialog")).to_have_count(0)


def fail_while_held(page: Page, verb: str, request: str) -> None:
    """Press the button of the open dialog; it must stay while `request` is under way, and show that it has failed."""
    form, held = page.get_by_role("dialog"), list[Route]()
    page.route(request, lambda route: held.append(route), times=1)
    with page.expect_request(request):
        form.get_by_role("button", name=verb, exact=True).click()
    expect(form.get_by_role("button", name="Cancel")).to_be_disabled()
    for _ in range(2):  # Browsers insist at the second time.
        page.keyboard.press("Escape")
        expect(form).to_be_visible()
    assert not page.evaluate("dispatchEvent(new Event('beforeunload', {cancelable: true}))"), "a reload must ask"
    held[0].fulfill(status=409, json={"type": "error", "code": "Conflict", "detail": "the disk is full"})
    expect(form.get_by_role("alert")).to_contain_text("the disk is full")
    expect(form.get_by_role("button", name="Cancel")).to_be_enabled()


def stack_page(node: LightNode, service: str, tab: str = "") -> str:
    stack = node.ask("GET", f"{PROJECT}/services/{service}").body["environmentId"]
    return address_of(node, f"/env/1a5/apps/stacks/{stack}?tab={tab}")


def fill_repository(form: Locator, location: str) -> None:
    form.get_by_label("Storage").select_option(label="Shared folder")
    form.get_by_label("Location").fill(location)
    form.get_by_label("Password of the repository").fill(PASSPHRASE)
    form.get_by_label("I have a copy of the password").check()


@pytest.fixture
def node(cluster: LightCluster) -> Iterator[LightNode]:
    """The first host; a repository that the test sets is gone afterwards."""
    yield cluster.nodes[0]
    for row in cluster.nodes[0].ask("GET", f"{PROJECT}/backuprepositories?removed_null=true").body["data"]:
        cluster.nodes[0].ask("DELETE", f"{PROJECT}/backuprepositories/{row['id']}")


@pytest.fixture
def own_cluster(tmp_path: Path) -> Iterator[LightCluster]:
    """Two hosts that the test may break; only the first one votes."""
    with LightCluster(tmp_path, network=NETWORK) as cluster:
        cluster.found()
        cluster.join()
        yield cluster


@pytest.mark.tier(2)
def test_notice_of_data_without_backups_leads_to_a_repository_and_a_schedule(
    page: Page, node: LightNode, tmp_path: Path
) -> None:
    run_service(node, "invoices")
    page.goto(address_of(node, OVERVIEW))
    page.get_by_text("1 notice").click()
    page.get_by_role("button", name="Set repository").click()
    form = page.get_by_role("dialog")
    expect(form.get_by_role("button", name="Test and save")).to_be_disabled()
    fill_repository(form, "backups")
    form.get_by_role("button", name="Test and save").click()
    expect(form.get_by_role("alert")).to_contain_text("expected s3:HOST/BUCKET")
    form.get_by_label("Location").fill(str(tmp_path / "repository"))
    confirm(page, "Test and save")
    page.get_by_role("button", name="Schedule backups").click()
    form.get_by_label("Interval").fill("30 2 * * * Europe/Berlin")
    form.get_by_label("Retention").fill("2,daily=14")
    confirm(page, "Save")
    expect(page.get_by_text("1 notice")).to_have_count(0)
    page.goto(address_of(node, "/env/1a5/infra/volumes"))
    settings = page.get_by_role("region", name="Backup settings")
    expect(settings).to_contain_text("the last 2, 14 daily")
    expect(settings).to_contain_text(re.compile(r"Next backup(due now|.*\d:\d\d [A-Z]{3})"))
    assert not findings_of(page)


def test_service_opts_out_of_backups_from_its_notice(page: Page, node: LightNode) -> None:
    service = run_service(node, "cache")
    page.goto(address_of(node, OVERVIEW))
    page.get_by_text("1 notice").click()
    page.get_by_role("button", name="shop/db needs no backup").click()
    expect(page.get_by_label("Interval")).to_have_value("never")
    confirm(page, "Save")
    assert node.ask("GET", f"{PROJECT}/services/{service}").body["backup"] == {"every": "never"}


def test_forgotten_drain_is_told_of_and_ended_from_the_overview(page: Page, node: LightNode) -> None:
    service = run_service(node, "accounts")
    [container] = node.ask("GET", f"{PROJECT}/services/{service}/instances").body["data"]
    node.ask("POST", f"{PROJECT}/hosts/{container['hostId']}?action=evacuate", {"deadlineMillis": 0})
    page.goto(address_of(node, OVERVIEW))
    expect(page.get_by_role("link", name="shop/db is stopped by the drain of h")).to_be_visible()
    expect(page.get_by_text("All is well")).to_have_count(0)
    assert not findings_of(page)
    page.get_by_role("button", name="Activate h").click()
    confirm(page, "Activate")
    expect(page.get_by_text("All is well")).to_be_visible()
    wait_state(node, f"containers/{container['id']}", "running")


def test_job_runs_from_its_menu_and_again_from_its_problem(page: Page, node: LightNode) -> None:
    stack = node.ask("POST", f"{PROJECT}/environments", {"name": "shop"}).body["id"]
    launch = {"imageUuid": "docker:report", "command": ["sh", "-c", "exit 3"]}
    fields = {"launchConfig": launch, "schedule": {"cron": "0 0 29 2 *"}, "startOnCreate": True}
    job = node.ask("POST", f"{PROJECT}/services", {"name": "report", "environmentId": stack, **fields}).body["id"]
    wait_state(node, f"services/{job}", "active")
    page.goto(stack_page(node, job))
    page.get_by_role("button", name="More: report").click()
    expect(page.get_by_role("menuitem", name="Run now")).to_be_visible()
    expect(page.get_by_role("menuitem", name="Restart")).to_have_count(0)
    page.get_by_role("menuitem", name="Run now").click()
    page.get_by_role("link", name="report", exact=True).click()
    expect(page.get_by_text(re.compile(r"^2\d Feb \d{4}, .*\d:\d\d [A-Z]{3}"))).to_be_visible()
    own = page.url
    page.goto(address_of(node, OVERVIEW))
    expect(page.get_by_text("corral service run shop/report")).to_be_visible()
    page.get_by_role("button", name="Run shop/report now").click()
    confirm(page, "Run now")
    page.goto(own)
    expect(page.get_by_role("row", name="exited with code 3")).to_have_count(2)


def test_volume_is_renamed(page: Page, node: LightNode) -> None:
    run_service(node, "draft")
    page.goto(address_of(node, "/env/1a5/infra/volumes"))
    choose(page, "draft", "Rename")
    page.get_by_role("dialog").get_by_label("Name").fill("final")
    confirm(page, "Rename")
    expect(page.get_by_role("row", name="final")).to_contain_text("in Docker: draft")


def test_stack_is_cloned_after_its_plan(page: Page, node: LightNode) -> None:
    page.goto(stack_page(node, run_service(node, "goods")))
    choose(page, "shop", "Clone")
    form = page.get_by_role("dialog")
    form.get_by_label("Name").fill("shop")
    expect(form.get_by_role("alert")).to_contain_text("there is a stack shop already")
    form.get_by_label("Name").fill("staging")
    form.get_by_label("Fill its volumes").check()
    expect(form.get_by_role("alert")).to_contain_text("no snapshot or backup yet")
    form.get_by_label("Fill its volumes").uncheck()
    expect(form).to_contain_text("staging_goods starts empty")
    confirm(page, "Clone")
    expect(page.get_by_role("heading", level=1)).to_have_text("staging")
    expect(page.get_by_role("row", name="db")).to_contain_text("active")


def test_clone_holds_the_page_and_says_so_if_it_has_not_got_its_data(
    page: Page, node: LightNode, tmp_path: Path
) -> None:
    service, folder = run_service(node, "wares"), str(tmp_path / "repository")
    node.ask("POST", f"{PROJECT}/backuprepositories", {"location": folder, "password": PASSPHRASE})
    add_snapshot(node, folder, "wares", "mode=paused")
    page.goto(stack_page(node, service))
    choose(page, "shop", "Clone")
    form = page.get_by_role("dialog")
    form.get_by_label("Name").fill("trial")
    form.get_by_label("Fill its volumes").check()
    fail_while_held(page, "Clone", "**/volumetasks")
    [clone] = node.ask("GET", f"{PROJECT}/environments?name=trial").body["data"]
    assert "has not got its data" in clone["description"]

    page.route("**/volumetasks", lambda route: route.fulfill(status=201, json={"id": "done"}))
    page.route("**/volumetasks/done", lambda route: route.fulfill(json={"state": "done", "transitioning": "no"}))
    form.get_by_label("Name").fill("second")
    expect(form).to_contain_text("second_wares gets the data")
    confirm(page, "Clone")
    expect(page.get_by_role("heading", level=1)).to_have_text("second")
    expect(page.get_by_text("a clone of shop")).to_be_visible()


def test_standby_is_set_and_takes_over_with_and_without_its_primary(page: Page, own_cluster: LightCluster) -> None:
    first, second = own_cluster.nodes
    for host in ("1h1", "1h2"):
        first.ask("PUT", f"{PROJECT}/hosts/{host}", {"labels": {"corral.pool": "/pool"}})
    page.goto(stack_page(first, run_service(first, "orders"), "standby"))
    page.get_by_role("button", name="Set up a standby").click()
    confirm(page, "Save")
    standby, form = page.get_by_role("region", name="Standby"), page.get_by_role("dialog")
    expect(standby).to_contain_text("Data onh1Copy onh2")
    assert not findings_of(page)
    standby.get_by_role("button", name="Fail over shop").click()
    expect(form).to_contain_text("they start on h2. Nothing is lost.")
    fail_while_held(page, "Fail over", "**/*action=movevolumes")
    confirm(page, "Fail over")
    expect(standby).to_contain_text("Data onh2Copy onh1")

    own_cluster.kill(second)
    eventually(lambda: first.ask("GET", f"{PROJECT}/standbys").body["data"][0]["isHostDown"], "h2 is down")
    standby.get_by_role("button", name="Fail over shop").click()
    expect(form).to_contain_text(re.compile(r"It starts on h1 from the copy of .* ago\)\. Later writes are lost"))
    confirm(page, "Fail over")
    expect(standby).to_contain_text("Data onh1")
    standby.get_by_role("button", name="End the standby").click()
    confirm(page, "End the standby")
    expect(standby.get_by_role("button", name="Set up a standby")).to_be_visible()


def test_deleting_a_dead_host_offers_its_rescue_which_asks_before_it_gives_data_up(
    page: Page, own_cluster: LightCluster, tmp_path: Path
) -> None:
    (first, second), folder = own_cluster.nodes, str(tmp_path / "repository")
    for name in ("saved", "unsaved"):
        wanted = {"name": name, "imageUuid": "docker:redis", "dataVolumes": [f"{name}:/data"], "requestedHostId": "1h2"}
        wait_state(first, f"containers/{first.ask('POST', f'{PROJECT}/containers', wanted).body['id']}", "running")
    first.ask("POST", f"{PROJECT}/backuprepositories", {"location": folder, "password": PASSPHRASE})
    add_snapshot(first, folder, "saved", "mode=paused")
    own_cluster.kill(second)
    eventually(lambda: "planrescue" in first.ask("GET", f"{PROJECT}/hosts/1h2").body["actions"], "h2 is down")
    page.goto(address_of(first, "/env/1a5/infra/hosts/1h2"))
    choose(page, "h2", "Delete")
    page.get_by_role("dialog").get_by_role("button", name="Rescue h2").click()
    form = page.get_by_role("dialog", name="Rescue h2")
    expect(form).to_contain_text(re.compile(r"saved comes to h1 from its backup of .* ago\)"))
    expect(form).to_contain_text("This data is lost: unsaved (no backup)")
    form.get_by_label("Type h2 to confirm").fill("h2")
    expect(form.get_by_role("button", name="Rescue")).to_be_disabled()
    form.get_by_label("Give up the data").check()
    expect(form.get_by_role("button", name="Rescue")).to_be_enabled()
    assert not findings_of(page)
    fail_while_held(page, "Rescue", "**/volumetasks")


def test_host_becomes_a_worker_and_a_manager_again(page: Page, own_cluster: LightCluster) -> None:
    Admin(own_cluster.nodes[0]).open(page, "/env/1a5/infra/hosts/1h2")
    choose(page, "h2", "Make worker")
    form = page.get_by_role("dialog")
    expect(form).to_contain_text("everybody is logged out")
    form.get_by_role("textbox").fill("h2")
    assert not findings_of(page)
    form.get_by_role("button", name="Make worker").click()
    log_in(page)  # The session has ended, but the answer must not go with it.
    answer = page.get_by_role("dialog", name="h2 is a worker")
    expect(answer).to_contain_text("no secret that you have to renew")
    answer.get_by_role("button", name="Close").last.click()
    expect(page.get_by_text("Worker", exact=True)).to_be_visible()
    choose(page, "h2", "Make manager")
    confirm(page, "Make manager")
    expect(page.get_by_text("Manager", exact=True)).to_be_visible()


def test_time_for_kept_logs_is_a_setting_of_its_own(page: Page, node: LightNode) -> None:
    page.goto(address_of(node, "/admin/settings"))
    expect(page.get_by_role("form", name="Logs of removed containers, in days").get_by_role("textbox")).to_have_value(
        "14"
    )
