"""The pages of containers: what is there, what it may do to its host, and what can be done to it."""

import re

import pytest
from playwright.sync_api import Page, expect

from scripts.lightlib.cluster import LightCluster
from tests.ui.conftest import address_of

CONTAINERS = "/v1/projects/1a5/containers"
PAGE = "/env/1a5/infra/containers"


@pytest.mark.tier(2)
def test_list_tells_power_over_hosts_and_stops_a_container(page: Page, cluster: LightCluster) -> None:
    cluster.nodes[0].ask("POST", CONTAINERS, {"name": "quiet", "imageUuid": "docker:redis:7"})
    cluster.nodes[0].ask("POST", CONTAINERS, {"name": "monitor", "imageUuid": "docker:exporter", "pidMode": "host"})
    page.goto(address_of(cluster.nodes[1], PAGE))
    monitor, quiet = (page.get_by_role("row", name=name) for name in ("monitor", "quiet"))
    expect(monitor).to_contain_text("host access")
    expect(quiet).to_contain_text("running")
    expect(quiet).not_to_contain_text("host access")
    page.get_by_label("Filter: Containers").fill("redis")
    expect(monitor).to_have_count(0)
    page.get_by_role("button", name="More: quiet").click()
    page.get_by_role("menuitem", name="Stop").click()
    page.get_by_role("dialog").get_by_role("button", name="Stop").click()
    expect(quiet).to_contain_text("stopped")
    page.get_by_label("Filter: Containers").fill("")
    page.get_by_role("button", name="More: monitor").click()
    page.get_by_role("menuitem", name="Kill").click()
    page.get_by_role("dialog").get_by_role("button", name="Kill").click()
    expect(monitor).to_contain_text("stopped")


def test_several_containers_are_changed_at_once_and_failures_stay(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    for name in ("job-a", "job-b", "other"):
        node.ask("POST", CONTAINERS, {"name": name, "imageUuid": "docker:redis:7"})
    stack = node.ask("POST", "/v1/projects/1a5/environments", {"name": "job"}).body["id"]
    body = {"name": "c", "environmentId": stack, "startOnCreate": True, "launchConfig": {"imageUuid": "docker:redis:7"}}
    node.ask("POST", "/v1/projects/1a5/services", body)
    page.goto(address_of(node, PAGE))
    running, bar = page.get_by_role("row", name="running"), page.get_by_role("toolbar")

    def do(verb: str) -> None:
        bar.get_by_role("button", name=verb, exact=True).click()
        page.get_by_role("dialog").get_by_role("button", name=verb).click()

    expect(running).to_have_count(4)
    page.get_by_label("Select all").check()
    page.get_by_label("Filter: Containers").fill("job")
    do("Stop")
    expect(page.get_by_role("alert")).to_contain_text(re.compile("1 of 3.*job_c_1: its service would start it again"))
    expect(bar).to_contain_text("1 selected")
    page.get_by_label("Filter: Containers").fill("")
    expect(page.get_by_role("row", name="stopped")).to_have_count(2)
    expect(running.filter(has_text="other")).to_be_visible()
    bar.get_by_role("button", name="Clear selection").click()
    page.get_by_label("Select job-a").check()
    bar.get_by_role("button", name="Start", exact=True).click()
    expect(running).to_have_count(3)
    expect(bar).to_have_count(0)
    for verb, name in (("Restart", "job-a"), ("Delete", "job-b")):
        page.get_by_label(f"Select {name}").check()
        do(verb)
        expect(bar).to_have_count(0)
    expect(page.get_by_role("row", name="job-b")).to_have_count(0)


def test_stand_alone_container_is_added_by_a_form(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], PAGE))
    page.get_by_role("link", name="Add container").click()
    page.get_by_label("Image").fill("redis:7")
    expect(page.get_by_label("Name", exact=True)).to_have_value("redis")
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("heading", name="redis")).to_be_visible()
    expect(page.get_by_text("standalone")).to_be_visible()
    page.get_by_role("button", name="More: redis").click()
    page.get_by_role("menuitem", name="Delete").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(page.get_by_text("This container is gone")).to_be_visible()


def test_container_of_a_service_moves_to_another_host(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    stack = node.ask("POST", "/v1/projects/1a5/environments", {"name": "shop"}).body["id"]
    launch = {"imageUuid": "docker:redis:7"}
    body = {"name": "cache", "environmentId": stack, "scale": 1, "startOnCreate": True, "launchConfig": launch}
    node.ask("POST", "/v1/projects/1a5/services", body)
    page.goto(address_of(node, PAGE))
    row = page.get_by_role("row", name="shop_cache_1")
    expect(row).to_contain_text("running")
    there = "h2" if row.get_by_role("link", name=re.compile("^h[12]$")).inner_text() == "h1" else "h1"
    row.get_by_role("link", name="shop_cache_1").click()
    # The list stays until the next page is loaded, and has a button of the same name.
    expect(page.get_by_role("heading", name="shop_cache_1")).to_be_visible()
    page.get_by_role("button", name="More: shop_cache_1").click()
    expect(page.get_by_role("menuitem", name="Move")).to_be_visible()
    expect(page.get_by_role("menuitem", name="Stop")).to_have_count(0)
    page.get_by_role("menuitem", name="Move").click()
    page.get_by_label("Host", exact=True).select_option(there)
    page.get_by_role("dialog").get_by_role("button", name="Move").click()
    expect(page.get_by_role("dialog")).to_have_count(0)
    page.goto(address_of(node, PAGE))
    expect(row.get_by_role("link", name=there, exact=True)).to_be_visible()
    expect(row).to_have_count(1)


def test_failed_container_tells_why_and_is_started_again(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    command = ["sh", "-c", "echo '<b>no</b> config' >&2; exit 3"]
    body = {"name": "broken", "imageUuid": "docker:busybox", "command": command, "environment": {"KEY": "hunter2"}}
    made = node.ask("POST", CONTAINERS, body).body
    page.goto(address_of(cluster.nodes[1], f"{PAGE}/{made['id']}"))
    last = page.get_by_role("region", name="Recent logs")
    expect(last).to_contain_text("exit code 3")
    expect(last).to_contain_text("<b>no</b> config")
    page.get_by_role("tab", name="Variables").click()
    expect(page.get_by_role("button", name="Show the values")).to_be_visible()
    expect(page.get_by_text("hunter2")).to_have_count(0)
    page.get_by_role("button", name="Show the values").click()
    expect(page.get_by_text("hunter2")).to_be_visible()
    page.get_by_role("button", name="Start", exact=True).click()
    page.get_by_role("tab", name="Overview").click()
    expect(page.get_by_text("Starts").locator("..")).to_contain_text("2")
    page.get_by_role("button", name="More: broken").click()
    page.get_by_role("menuitem", name="Clone").click()
    page.get_by_role("dialog").get_by_role("button", name="Create").click()
    expect(page.get_by_role("heading", name="broken-2")).to_be_visible()
    expect(last).to_contain_text("exit code 3")
    page.goto(address_of(cluster.nodes[1], PAGE))
    for name in ("broken-2", "broken"):
        page.get_by_role("button", name=f"More: {name}", exact=True).click()
        page.get_by_role("menuitem", name="Delete").click()
        page.get_by_role("dialog").get_by_role("button", name="Delete").click()
        expect(page.get_by_role("dialog")).to_have_count(0)
        expect(page.get_by_role("link", name=name, exact=True)).to_have_count(0)
