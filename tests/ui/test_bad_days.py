"""What goes wrong around the pages: the host is gone, another site asks, the browser's clock is off."""

import re

import pytest
from playwright.sync_api import Page, expect

from scripts.lightlib.cluster import LightCluster
from tests.ui.conftest import NETWORK, address_of, other_site

STACKS = "/env/1a5/apps/stacks"
PROJECT = "/v1/projects/1a5"


def test_dead_host_is_told_of_by_its_own_page_and_by_others_until_it_returns(page: Page, cluster: LightCluster) -> None:
    first, second = cluster.nodes
    made = first.ask("POST", f"{PROJECT}/environments", {"name": "old"}).body["id"]
    # Until then, the page does not know the other host.
    with page.expect_request_finished(lambda request: "/hosts?" in request.url):
        page.goto(address_of(second, f"{STACKS}?kept=1"))
    expect(page.get_by_role("link", name="old")).to_be_visible()
    hosts = page.context.new_page()
    hosts.goto(address_of(first, "/env/1a5/infra/hosts"))
    row = hosts.get_by_role("row").filter(has=hosts.get_by_role("link", name="h2"))
    expect(row.get_by_text("active", exact=True)).to_be_visible()
    cluster.kill(second)
    expect(page.get_by_text("has not answered since")).to_be_visible()
    expect(page.get_by_role("link", name=first.name)).to_have_attribute("href", re.compile(f"{first.address}.*kept=1"))
    first.ask("DELETE", f"{PROJECT}/environments/{made}")
    first.ask("POST", f"{PROJECT}/environments", {"name": "new"})
    expect(row.get_by_text(re.compile("no answer|does not answer"))).to_be_visible()
    cluster.start(second)
    expect(row.get_by_text("active", exact=True)).to_be_visible()
    expect(page.get_by_text("has not answered since")).to_have_count(0)
    expect(page.get_by_role("link", name="new", exact=True)).to_be_visible()
    expect(page.get_by_role("link", name="old")).to_have_count(0)


@pytest.mark.tier(2)
def test_page_of_another_site_changes_nothing_and_shows_nothing(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    target = address_of(node)
    with other_site(f"{NETWORK}.5", "<iframe></iframe>") as port:
        page.goto(f"http://h5:{port}/")
    send = "url => fetch(url, { method: 'POST', mode: 'no-cors', body: '{\"name\":\"stolen\"}' }).then(() => 'sent')"
    with page.expect_response(f"{target}{PROJECT[1:]}/environments") as answer:
        assert page.evaluate(send, f"{target}{PROJECT[1:]}/environments") == "sent"
    assert answer.value.status == 403
    names = [row["name"] for row in node.ask("GET", f"{PROJECT}/environments").body["data"]]
    assert "stolen" not in names
    # The browser says so when it refuses to show a page in a frame.
    with page.expect_event("console", lambda message: "frame-ancestors" in message.text):
        page.evaluate("url => { document.querySelector('iframe').src = url }", target)


def test_times_are_right_although_the_browsers_clock_is_off(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    stack = node.ask("POST", f"{PROJECT}/environments", {"name": "clock"}).body["id"]
    # Without its timers, so that the page cannot wait for one to get the time right.
    page.add_init_script("{ const now = Date.now; Date.now = () => now() + 3600e3; setInterval = () => 0 }")
    page.goto(address_of(node, f"{STACKS}/{stack}?tab=timeline"))
    expect(page.locator("time").first).to_contain_text(re.compile(r"now|sec\.? ago"))


@pytest.mark.tier(2)
def test_change_whose_answer_is_lost_may_have_happened(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], f"{STACKS}/add"))
    page.route("**/environments", lambda route: route.abort())
    page.get_by_label("Name").fill("lost")
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("alert")).to_contain_text("It may have happened")
    expect(page.get_by_label("Name")).to_have_value("lost")


def test_failed_job_and_service_on_a_silent_host_are_red_without_a_reload(page: Page, cluster: LightCluster) -> None:
    first, second = cluster.nodes
    stack = first.ask("POST", f"{PROJECT}/environments", {"name": "shop"}).body["id"]
    hosts = {row["name"]: row["id"] for row in first.ask("GET", f"{PROJECT}/hosts").body["data"]}
    job = {"command": ["sh", "-c", "exit 3"], "labels": {"io.rancher.container.start_once": "true"}}
    data = {"dataVolumes": ["unheard:/data"]}
    for name, host, launch in (("db", "h2", data), ("web", "h1", {}), ("migrate", "h1", job)):
        config = {"imageUuid": "docker:busybox", "requestedHostId": hosts[host], **launch}
        body = {"name": name, "environmentId": stack, "startOnCreate": True, "launchConfig": config}
        first.ask("POST", f"{PROJECT}/services", body)
    page.goto(address_of(first, "/env/1a5/infra/containers"))
    stacks = page.context.new_page()
    stacks.goto(address_of(first, STACKS))
    expect(page.locator(".state.is-good")).to_have_text(["running", "running"])
    expect(page.locator(".state.is-bad")).to_have_text(["failed (3)"])
    expect(stacks.locator(".state.is-bad")).to_contain_text(["failed"])
    cluster.kill(second)
    expect(page.locator(".state.is-bad")).to_have_text(["unknown", "failed (3)"])
    expect(stacks.locator(".state.is-bad")).to_contain_text(["down", "failed"])
    other = page.context.new_page()
    other.goto(address_of(first, "/env/1a5/infra/containers"))
    other.get_by_placeholder("Filter").fill("running")
    expect(other.locator("tbody .state")).to_have_text(["running"])
    other.goto(address_of(first, f"/env/1a5/infra/hosts/{hosts['h2']}"))
    expect(other.locator("tbody .state")).to_have_text(["unknown"])
    other.goto(address_of(first, "/env/1a5/infra/volumes"))
    expect(other.get_by_role("row").filter(has_text="unheard").locator(".state.is-bad")).to_have_text("unknown")
    cluster.start(second)
    expect(page.locator(".state.is-good")).to_have_text(["running", "running"])
