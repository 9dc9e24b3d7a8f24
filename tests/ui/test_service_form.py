"""The forms that make and upgrade services, by mouse and by keyboard; and what becomes of the text in trouble."""

import re
import shlex
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from node.assembly.adapters import TIMING
from scripts.lightlib.cluster import LightCluster, eventually, run_node
from tests.ui.conftest import address_of, drop_timers

SERVICES = "/v1/projects/1a5/services"
STACKS = "/v1/projects/1a5/environments"
ODD = {
    "imageUuid": "docker:nginx:1.8",
    "command": ["sh", "-c", "echo 'a b' \"$HOME\""],
    "environment": {"MODE": "fast", "CERT": "line 1\nline 2"},
    "labels": {"team": "it's <b>ours</b>", "io.rancher.scheduler.affinity:host_label_soft": "ssd=true,zone=a"},
    "ports": ["8080"],
    "restartPolicy": {"name": "on-failure", "maximumRetryCount": 3},
    "healthCheck": {"port": 80, "reinitializingTimeout": 90000, "strategy": "none"},
    "logConfig": {"driver": "syslog", "config": {"syslog-address": "udp://10.0.0.3"}},
    "devices": ["/dev/fuse"],
    "memory": 7000001,
    "startOnCreate": False,
}
"""Settings that the form shows in other words, or not at all."""


def add_service(cluster: LightCluster, name: str, launch: dict[str, object], *sidekicks: dict[str, object]) -> str:
    """Make a service in the stack `web`, and return its id."""
    node = cluster.nodes[0]
    found = node.ask("GET", f"{STACKS}?name=web&removed_null=true").body["data"]
    stack = found or [node.ask("POST", STACKS, {"name": "web"}).body]
    body = {"name": name, "environmentId": stack[0]["id"], "startOnCreate": True, "launchConfig": launch}
    body["secondaryLaunchConfigs"] = sidekicks
    made = node.ask("POST", SERVICES, body)
    assert made.status == 201, made.body
    return str(made.body["id"])


def service_named(cluster: LightCluster, name: str) -> dict[str, Any]:
    rows = cluster.nodes[0].ask("GET", f"{SERVICES}?name={name}&removed_null=true").body["data"]
    return rows[0] if rows else {}


@pytest.mark.tier(2)
def test_service_is_added_by_keyboard_in_the_default_stack(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/add-service"))
    page.get_by_label("Image").focus()
    page.keyboard.type("nginx:1.8-alpine")
    expect(page.get_by_label("Name", exact=True)).to_have_value("nginx")
    for text in ("first", "Default", "1", "10086:80"):
        page.keyboard.press("Tab")
        page.keyboard.press("ControlOrMeta+a")
        page.keyboard.type(text)
    expect(page.get_by_role("complementary", name="What will happen")).to_contain_text("in the new stack Default")
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name="first")).to_be_visible()
    made = service_named(cluster, "first")
    assert made["launchConfig"]["ports"] == ["10086:80"]


@pytest.mark.tier(2)
def test_upgrade_shows_one_difference_and_keeps_what_the_form_does_not_show(page: Page, cluster: LightCluster) -> None:
    service = add_service(cluster, "odd", ODD, {"name": "data", **ODD, "ports": []})
    before = service_named(cluster, "odd")
    stack = f"/env/1a5/apps/stacks/{before['environmentId']}"
    page.goto(address_of(cluster.nodes[0], f"{stack}/services/{service}/upgrade"))
    expect(page.get_by_role("button", name="Upgrade")).to_be_disabled()
    page.get_by_label("Image").focus()
    page.keyboard.press("End")
    page.keyboard.press("Backspace")
    page.keyboard.type("9")
    expect(page.get_by_role("table", name="What changes: 1 change")).to_contain_text("nginx:1.8")
    expect(page.get_by_role("button", name="Upgrade")).to_be_enabled()
    rollback = page.get_by_label("Roll back by itself")
    rollback.press_sequentially("60 sec\n")  # Once it went ahead, and would never have rolled back.
    expect(rollback).to_have_attribute("aria-invalid", "true")
    rollback.fill("")
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name="odd", exact=True)).to_be_visible()
    after = service_named(cluster, "odd")
    old, new = ([each["launchConfig"], *each["secondaryLaunchConfigs"]] for each in (before, after))
    version = {"version": new[0]["version"]}
    assert new == [old[0] | version | {"imageUuid": "docker:nginx:1.9"}, old[1] | version]


def test_copy_and_command_make_the_same_service(page: Page, cluster: LightCluster) -> None:
    launch = {name: ODD[name] for name in ("imageUuid", "command", "environment", "labels", "ports")}
    service = add_service(cluster, "model", launch)
    page.goto(address_of(cluster.nodes[0], f"/env/1a5/apps/add-service?from={service}"))
    expect(page.get_by_label("Name", exact=True)).to_have_value("model-2")
    page.get_by_role("button", name="Copy as command").click()
    words = shlex.split(page.get_by_text("corral service create").inner_text())
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("heading", name="model-2")).to_be_visible()
    words[words.index("web/model-2")] = "web/model-3"
    ran = run_node(*words[1:3], "--url", cluster.nodes[0].url, "--no-wait", *words[3:])
    assert ran.code == 0, ran.err
    configs = [service_named(cluster, name)["launchConfig"] for name in ("model", "model-2", "model-3")]
    ports = [config.pop("ports") for config in configs]
    assert all(re.fullmatch(r"\d+:8080/tcp", port) for (port,) in ports)
    assert configs[0] == configs[1] == configs[2]


def test_error_is_shown_at_its_field_in_a_group_that_opens(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/add-service"))
    page.get_by_label("Image").fill("nginx")
    page.get_by_role("button", name="Security and limits").click()
    page.get_by_label("Memory limit").fill("lots")
    page.get_by_role("button", name="Security and limits").click()
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_label("Memory limit")).to_be_focused()
    expect(page.get_by_label("Memory limit")).to_have_accessible_description(re.compile("whole number"))


def test_refused_service_leaves_no_stack_and_each_mistake_is_shown_where_it_is(
    page: Page, cluster: LightCluster
) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/add-service"))
    create, stack = page.get_by_role("button", name="Create"), page.get_by_label("Stack", exact=True)
    page.get_by_label("Image").fill("nginx 1.8")
    for label, wrong, right, said in (
        ("Scale", "", "1", "whole number"),
        ("Host port 1", "8080", "", "needs a container port"),
    ):
        page.get_by_label(label).fill(wrong)
        expect(page.get_by_text(said)).to_be_visible()
        expect(create).to_be_disabled()
        page.get_by_label(label).fill(right)
    stack.fill("商店")
    create.click()
    expect(stack).to_be_focused()
    stack.fill("typo")
    create.click()
    expect(page.get_by_label("Image")).to_have_accessible_description(re.compile("one word"))
    eventually(lambda: not cluster.nodes[0].ask("GET", f"{STACKS}?removed_null=true").body["data"], "no stack stays")
    page.get_by_role("button", name="Start over").click()
    expect(page.get_by_role("alert")).to_have_count(0)


def test_changes_are_off_and_text_is_kept_while_the_cluster_has_no_leader(page: Page, cluster: LightCluster) -> None:
    first, second = cluster.nodes
    first.ask("POST", STACKS, {"name": "web"})
    listing = page.context.new_page()
    listing.goto(address_of(second, "/env/1a5/apps/stacks"))
    listing.get_by_role("button", name="More: web").click()
    delete = listing.get_by_role("menuitem", name="Delete")
    expect(delete).to_be_enabled()
    # The banner is due 3 s after the leader's death, and the host takes its part of them to notice it.
    drop_timers(page, round((3 - TIMING.election_timeout - TIMING.election_spread) * 1000))
    page.goto(address_of(second, "/env/1a5/apps/add-service"))
    page.get_by_label("Image").fill("redis:3")
    create, banner = page.get_by_role("button", name="Create"), page.get_by_text("The cluster has no leader")
    expect(create).to_be_enabled()
    page.evaluate("window.isSamePage = true")
    cluster.kill(first)
    expect(banner).to_be_visible()
    expect(create).to_be_disabled()
    expect(delete).to_be_disabled()
    delete.press("Enter")
    expect(listing.get_by_role("menuitem", name="Add service")).to_be_enabled()
    page.get_by_label("Image").fill("redis:3.2")
    cluster.start(first)
    expect(banner).to_have_count(0)
    expect(create).to_be_enabled()
    expect(delete).to_be_enabled()
    expect(page.get_by_label("Image")).to_have_value("redis:3.2")
    assert page.evaluate("window.isSamePage")
    page.reload()
    expect(page.get_by_label("Image")).to_have_value("redis:3.2")
    page.get_by_role("button", name="Create").click()
    eventually(lambda: service_named(cluster, "redis"), "the service is there")


def test_leaving_asks_before_text_is_lost_and_back_keeps_it(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/stacks"))
    page.get_by_role("link", name="Add service").click()
    page.get_by_label("Image").fill("redis")
    page.go_back()
    expect(page.get_by_role("heading", name="Stacks", exact=True)).to_be_visible()
    page.go_forward()
    expect(page.get_by_label("Image")).to_have_value("redis")
    page.once("dialog", lambda dialog: dialog.dismiss())
    page.get_by_role("link", name="Applications").click()
    assert page.evaluate("location.pathname").endswith("/add-service")
    expect(page.get_by_label("Image")).to_have_value("redis")
    page.once("dialog", lambda dialog: dialog.accept())
    page.get_by_role("link", name="Applications").click()
    page.get_by_role("link", name="Add service").click()
    expect(page.get_by_label("Image")).to_have_value("")


def test_alias_leads_to_the_chosen_service(page: Page, cluster: LightCluster) -> None:
    target = add_service(cluster, "mysql", {"imageUuid": "docker:mysql"})
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/add-alias"))
    page.get_by_label("Name").fill("db")
    page.get_by_label("Stack").fill("shop")
    page.get_by_label("Service 1").select_option("web/mysql")
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("heading", name="db")).to_be_visible()
    alias = service_named(cluster, "db")
    maps = cluster.nodes[0].ask("GET", f"/v1/projects/1a5/serviceconsumemaps?serviceId={alias['id']}").body["data"]
    assert [each["consumedServiceId"] for each in maps] == [target]


def test_scheduled_job_is_added_run_and_rescheduled(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/add-service"))
    page.get_by_label("Image").fill("report")
    page.get_by_role("button", name="Command", exact=True).click()
    page.get_by_role("textbox", name="Command").fill("sh -c 'echo oops; exit 3'")
    page.get_by_text("Run on a schedule").click()
    page.get_by_label("Schedule", exact=True).fill("0 0 30 2 *")
    page.get_by_label("Time zone").fill("Europe/Berlin")
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_label("Schedule", exact=True)).to_have_accessible_description(re.compile("bad day-of-month"))
    page.get_by_label("Schedule", exact=True).fill("0 0 29 2 *")
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_text("It has not run yet.")).to_be_visible()
    page.get_by_role("button", name="Run now").click()
    runs = page.get_by_role("region", name="Runs")
    expect(runs).to_contain_text("failed: it exited with code 3")
    page.get_by_role("button", name="More: report").click()
    page.get_by_role("menuitem", name="Edit").click()
    page.get_by_role("dialog").get_by_label("Schedule", exact=True).fill("0 4 29 2 *")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("0 4 29 2 *")).to_be_visible()
    runs.get_by_role("link", name="Logs").click()
    expect(page.get_by_text("oops")).to_be_visible()


@pytest.mark.tier(2)
def test_what_is_typed_key_by_key_is_what_is_sent(page, cluster):
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/add-service"))
    page.get_by_label("Image").press_sequentially("busybox")
    page.get_by_role("button", name="Command", exact=True).click()
    command, create = page.get_by_role("textbox", name="Command", exact=True), page.get_by_role("button", name="Create")
    command.press_sequentially('sh -c "echo')
    expect(page.get_by_text("Close the quote in the command")).to_be_visible()
    expect(create).to_be_disabled()
    command.press_sequentially(' done"')
    page.get_by_label("Entrypoint").press_sequentially(r"env 'A=b c' d\ e")
    page.get_by_label("User", exact=True).press_sequentially("nobody")
    page.get_by_role("group", name="Ports").get_by_role("textbox").first.press_sequentially("5353:53/udp")
    create.click()
    expect(page.get_by_role("heading", name="busybox")).to_be_visible()
    sent = service_named(cluster, "busybox")["launchConfig"]
    assert (sent["command"], sent["entryPoint"]) == (["sh", "-c", "echo done"], ["env", "A=b c", "d e"])
    assert (sent["user"], sent["ports"]) == ("nobody", ["5353:53/udp"])
