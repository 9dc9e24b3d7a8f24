"""Is all well?  The overview and the strip say so, rows say how much runs and why not, and alerts are set up."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, expect

from scripts.lightlib.cluster import LightCluster
from tests.fakes.alerts import Webhook, serving
from tests.light.problem_scenes import CRASH, SCENES, ProblemScene
from tests.ui.conftest import NETWORK, PROJECT, address_of, emptied, findings_of
from tests.ui.test_access import Admin, log_in
from tests.ui.test_services import Shop

OVERVIEW, STACKS, ALERTS = "/env/1a5/overview", "/env/1a5/apps/stacks", "/env/1a5/alerts"


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightCluster]:
    with LightCluster(tmp_path_factory.mktemp("overview"), network=NETWORK) as cluster:
        cluster.make(3)
        yield cluster


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightCluster]:
    """Of this file alone: what other tests leave behind may be a problem."""
    with LightCluster(tmp_path_factory.mktemp("calm"), network=NETWORK) as cluster:
        cluster.found()
        cluster.join()
        yield cluster


def well(page: Page) -> Locator:
    return page.get_by_role("heading", name="All is well")


def listed(page: Page) -> Locator:
    return page.get_by_role("region", name="Problems")


@pytest.mark.parametrize("scene", SCENES, ids=lambda scene: scene.name)
def test_problem_is_shown_for_as_long_as_it_lasts(page: Page, three: LightCluster, scene: ProblemScene) -> None:
    other = page.context.new_page()
    other.goto(address_of(three.nodes[0], STACKS))
    strip = other.get_by_role("complementary", name="Problems")
    page.goto(address_of(three.nodes[0], OVERVIEW))
    expect(well(page)).to_be_visible()
    with scene.play(three):
        expect(listed(page).get_by_role("listitem").first).to_contain_text(scene.words)
        expect(well(page)).to_have_count(0)
        expect(listed(page)).not_to_contain_text(re.compile(r"`|\bnode [a-z]"))
        # That there is no leader has a line of its own.
        expect(strip.get_by_title("does not answer" if "no-leader" in scene.kinds else scene.words)).to_be_visible()
        if scene.name == "host":
            expect(listed(page).get_by_role("group")).to_contain_text("shop/web has 2 of 3")
            expect(strip.get_by_role("link")).to_have_text("1 problem")
            assert not findings_of(page) + findings_of(other)
    expect(well(page)).to_be_visible()
    expect(strip).to_have_count(0)


@pytest.mark.tier(2)
def test_first_visit_leads_to_the_first_steps_and_then_to_totals(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0]))
    expect(page).to_have_url(re.compile(f"{OVERVIEW}$"))
    expect(page.get_by_role("link", name="Add a service")).to_be_visible()
    Shop(cluster).add_service("web", scale=2)
    expect(page.get_by_role("list", name="Totals")).to_contain_text(re.compile("2/2 up.*1/1 healthy.*2/2 running"))
    expect(page.get_by_role("region", name="Hosts").get_by_role("listitem")).to_contain_text(["Memory", "Memory"])
    expect(page.get_by_role("region", name="Latest changes")).to_contain_text("shop/web")
    expect(page.get_by_text("First steps")).to_have_count(0)


def test_all_is_not_called_well_without_a_fresh_answer(page: Page, cluster: LightCluster) -> None:
    is_refused, unknown = [False], page.get_by_role("heading", name="Status unknown")
    page.route("**/problems?*", lambda route: route.fulfill(status=503) if is_refused[0] else route.continue_())
    page.goto(address_of(cluster.nodes[1], OVERVIEW))
    expect(well(page)).to_be_visible()
    is_refused[0] = True
    expect(unknown).to_be_visible()
    is_refused[0] = False
    expect(well(page)).to_be_visible()
    cluster.kill(cluster.nodes[1])
    expect(unknown).to_be_visible()


def test_stack_in_trouble_comes_first_with_figures_and_its_whole_reason(page: Page, cluster: LightCluster) -> None:
    cluster.nodes[0].ask("POST", f"{PROJECT}/environments", {"name": "blog"})
    Shop(cluster).add_service("web", scale=3, ports=["81:80"])
    page.set_viewport_size({"width": 360, "height": 740})
    page.goto(address_of(cluster.nodes[0], STACKS))
    expect(page.get_by_role("heading", level=2)).to_have_text(["shop", "blog"])
    row = page.get_by_role("region", name="shop").get_by_role("listitem")
    expect(row.get_by_text("2/3")).to_be_visible()
    assert row.get_by_text("no host fits").evaluate("reason => reason.scrollWidth <= reason.clientWidth")
    page.get_by_role("link", name="1 problem").click()
    listed(page).get_by_role("link", name="shop/web").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("web")


def test_service_shows_configuration_and_usage_and_values_only_when_asked(page: Page, cluster: LightCluster) -> None:
    shop = Shop(cluster)
    given: dict[str, Any] = {"environment": {"PASSWORD": "hunter2"}, "dataVolumes": ["/srv:/data:ro"], "memory": 2**28}
    page.goto(shop.page_of(shop.add_service("web", cpuQuota=50_000, **given), "configuration"))
    shown = page.get_by_role("tabpanel")
    expect(shown).to_contain_text(re.compile(r"PASSWORD.*/data/srv \(read-only\).*256 MiBCPU limit0\.5"))
    assert "hunter2" not in page.content()
    assert not findings_of(page)
    shown.get_by_role("button").click()
    expect(shown).to_contain_text("hunter2")
    with page.expect_response("**/services/*/usage?period=hour") as asked:
        page.get_by_role("tab", name="Containers").click()
        shown.get_by_text("Usage").click()
    assert asked.value.ok
    expect(shown.get_by_role("figure")).to_have_count(4)


def test_receiver_is_added_and_tested_and_a_problem_is_silenced(page: Page, cluster: LightCluster) -> None:
    Shop(cluster).add_service("web", command=CRASH)
    page.goto(address_of(cluster.nodes[1], OVERVIEW))
    page.get_by_role("link", name="Set up alerts").click()
    page.get_by_role("button", name="Add receiver").click()
    form, row = page.get_by_role("dialog"), page.get_by_role("row", name="on-call")
    form.get_by_label("Name", exact=True).fill("on-call")
    form.get_by_label("URL").fill("slack.com")
    form.get_by_role("button", name="Add").click()
    expect(form.get_by_label("URL")).to_have_attribute("aria-invalid", "true")
    with serving(Webhook()) as hook:
        form.get_by_label("URL").fill(hook.url)
        form.get_by_role("button", name="Add").click()
        row.get_by_role("button", name="Send test").click()
        expect(row).to_contain_text("Test delivered")
        assert hook.posts
        hook.status = 500
        row.get_by_role("button", name="Send test").click()
        expect(row.get_by_role("alert")).to_contain_text("500")
        expect(row).not_to_contain_text("Test delivered")
    assert not findings_of(page)

    page.get_by_role("link", name="1 problem").click()
    listed(page).get_by_role("button", name="Silence").click()
    form.get_by_label("Duration").select_option("4 hours")
    form.get_by_role("button", name="Silence").click()
    listed(page).get_by_role("link", name="Silenced until").click()
    assert [each["seconds"] for each in cluster.nodes[1].ask("GET", "/v1/alertsilences").body["data"]] == [4 * 3600]
    page.get_by_role("row", name="shop/web").get_by_role("button", name="End now").click()
    expect(page.get_by_role("heading", name="Silences")).to_have_count(0)
    row.get_by_role("button", name="More").click()
    page.get_by_role("menuitem", name="Delete").click()
    form.get_by_role("button", name="Delete").click()
    expect(page.get_by_text("Nobody is told of problems yet")).to_be_visible()


def test_only_owners_are_offered_to_change_alerts(page: Page, tmp_path: Path) -> None:
    with LightCluster(tmp_path, network=NETWORK) as cluster:
        admin = Admin(cluster.found())
        member = {"externalId": admin.add_user("mia"), "externalIdType": "rancher_id", "role": "member"}
        owner = {**member, "externalId": "1a1", "role": "owner"}
        admin.ask("POST", f"{PROJECT}?action=setmembers", {"members": [owner, member]})
        admin.ask("POST", f"{PROJECT}/alertreceivers", {"name": "on-call", "url": "http://127.0.0.1:1/"})
        page.goto(address_of(admin.node, ALERTS))
        log_in(page, "mia")
        expect(page.get_by_role("row", name="on-call")).to_be_visible()
        offered = page.get_by_role("button", name=re.compile("Add receiver|Silence all|Send test"))
        expect(offered).to_have_count(0)
        admin.ask("POST", f"{PROJECT}?action=setmembers", {"members": [owner, {**member, "role": "owner"}]})
        page.reload()
        expect(offered).to_have_count(3)


def test_overview_says_which_host_must_not_be_lost(page: Page, three: LightCluster) -> None:
    shop = Shop(emptied(three))
    shop.add_service("web", scale=2)
    page.goto(address_of(three.nodes[0], OVERVIEW))
    expect(page.get_by_text("Survives the loss of any one host")).to_be_visible()
    shop.add_service("db", scale=1, dataVolumes=["rows:/rows"])
    page.get_by_text("Would not survive the loss of").click()
    expect(page.get_by_text("shop_db_1 stays down with its data: rows (no backup)")).to_be_visible()
    assert not findings_of(page)
