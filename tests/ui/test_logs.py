"""Logs in the browser: long ones, those of several containers, and hostile ones."""

import re

import pytest
from playwright.sync_api import Locator, Page, WebSocketRoute, expect

from scripts.lightlib.cluster import LightCluster, run_node
from tests.ui.conftest import address_of, wait_state

PROJECT = "/v1/projects/1a5"
HOSTILE = "<img src=x onerror=alert(1)>"
LONG = f"seq 100000 >/proc/1/fd/1; printf '\\033[31mred\\033[0m {HOSTILE}\\n' >/proc/1/fd/1; echo oops >/proc/1/fd/2"
WATCH = """(log) => {
    window.seen = { mostLines: 0, mostChanges: 0 };
    let changes = 0;
    new MutationObserver((all) => {
        seen.mostLines = Math.max(seen.mostLines, log.querySelectorAll(".log-line").length);
        seen.mostChanges = Math.max(seen.mostChanges, (changes += all.length));
    }).observe(log, { subtree: true, childList: true });
    const picture = () => {
        changes = 0;
        if (!log.textContent.includes("oops")) requestAnimationFrame(picture);
    };
    picture();
}"""
"""Notes how much the page draws for one picture: if that is little, it answers at once."""


def lines_in_page(log: Locator) -> int:
    return log.locator(".log-line").count()


def test_long_log_is_followed_searched_and_taken_along(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    body = {"name": "talker", "imageUuid": "docker:busybox", "command": ["sh", "-c", "echo ready; sleep 1d"]}
    talker = node.ask("POST", f"{PROJECT}/containers", body).body["id"]
    wait_state(node, f"containers/{talker}", "running")
    page.goto(address_of(node, f"/env/1a5/infra/container-log?instanceId={talker}"))
    log = page.get_by_role("log")
    expect(log).to_contain_text("ready")
    log.evaluate(WATCH)
    ran = run_node("exec", "--url", node.url, "talker", "sh", "-c", LONG)
    assert ran.code == 0, ran.err
    # Lines are still being written, the slower the busier the machine is: only a log that stands still is a fault.
    while not log.get_by_text("oops").count():
        shown = log.text_content() or ""
        if "oops" not in shown:
            expect(log).not_to_have_text(shown)
    expect(log.get_by_text("oops")).to_be_in_viewport()
    expect(log.get_by_text(HOSTILE)).to_be_visible()
    expect(log.get_by_text("red", exact=True)).to_have_class("is-red")
    expect(page.get_by_text("10,000 lines")).to_be_visible()
    seen = page.evaluate("seen")
    assert seen["mostLines"] < 100
    assert seen["mostChanges"] < 500

    log.hover()
    page.mouse.wheel(0, -60_000)
    expect(page.get_by_role("button", name="Newest lines")).to_be_visible()
    assert lines_in_page(log) < 100
    page.get_by_label("Find in the log").fill("95555")
    expect(log.locator("mark")).to_have_text("95555")
    page.get_by_role("button", name="in context").click()
    expect(log.get_by_text("95560", exact=True)).to_be_in_viewport()
    page.get_by_role("button", name="Newest lines").click()
    expect(log.get_by_text("oops")).to_be_in_viewport()

    page.get_by_label("Stream").select_option("stdout only")
    expect(log.locator(".log-line").last).to_contain_text(HOSTILE)
    page.get_by_label("Stream").select_option("stderr only")
    expect(log.locator(".log-line")).to_have_text(["oops"])
    with page.expect_download() as download:
        page.get_by_role("link", name="Download").click()
    lines = download.value.path().read_text().splitlines()
    assert lines[:-2] == [str(number) for number in range(3, 100_001)]
    assert lines[-1] == "oops"


@pytest.mark.tier(2)
def test_log_goes_on_after_a_break_without_doubles(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    stack = node.ask("POST", f"{PROJECT}/environments", {"name": "choir"}).body
    launch = {"imageUuid": "docker:busybox", "command": ["sh", "-c", "echo first; echo second; sleep 1d"]}
    body = {"name": "voice", "environmentId": stack["id"], "scale": 2, "launchConfig": launch, "startOnCreate": True}
    service = node.ask("POST", f"{PROJECT}/services", body).body
    connections: list[WebSocketRoute] = []

    def connect(socket: WebSocketRoute) -> None:
        socket.connect_to_server()
        connections.append(socket)

    page.route_web_socket("**/v1/logs/*", connect)
    page.goto(address_of(cluster.nodes[1], f"/env/1a5/infra/container-log?serviceId={service['id']}"))
    log = page.get_by_role("log")
    expect(log.get_by_text("second")).to_have_count(2)
    expect(log.get_by_text("choir_voice_1")).to_have_count(2)

    wait_state(node, f"services/{service['id']}", "active")
    connections[0].close()
    container = node.ask("GET", f"{PROJECT}/containers?name=choir_voice_1").body["data"][0]
    node.ask("POST", f"{PROJECT}/containers/{container['id']}/?action=restart", {})
    expect(log.get_by_text("second")).to_have_count(3)
    expect(log.get_by_text("first")).to_have_count(3)
    assert len(connections) == 2


@pytest.mark.tier(2)
def test_service_shows_and_searches_the_logs_of_removed_containers(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    stack = node.ask("POST", f"{PROJECT}/environments", {"name": "diary"}).body
    launch = {"imageUuid": "docker:busybox", "command": ["sh", "-c", "echo ready; sleep 1d"]}
    body = {"name": "web", "environmentId": stack["id"], "launchConfig": launch, "startOnCreate": True}
    service = node.ask("POST", f"{PROJECT}/services", body).body["id"]
    wait_state(node, f"services/{service}", "active")
    old = node.ask("GET", f"{PROJECT}/containers?name=diary_web_1").body["data"][0]["id"]
    script = "echo needle >/proc/1/fd/1; seq 2000 >/proc/1/fd/1"
    assert run_node("exec", "--url", node.url, old, "sh", "-c", script).code == 0
    node.ask("DELETE", f"{PROJECT}/containers/{old}")
    wait_state(node, f"containers/{old}", "removed")

    page.goto(address_of(node, f"/env/1a5/infra/container-log?serviceId={service}"))
    log = page.get_by_role("log")
    expect(log.locator(".log-line", has_text="2000")).to_contain_text(f"diary_web_1 ({old})")
    page.get_by_label("Find in the log").fill("NEEDLE")
    expect(log.locator(".log-line")).to_have_count(0)
    page.get_by_role("button", name="Search whole log").click()
    expect(log.locator("mark")).to_have_text("needle")
    page.get_by_label("Find in the log").fill("")
    page.get_by_label("Since").select_option("Last hour")
    expect(page.get_by_text(re.compile(r"^2,00\d lines"))).to_be_visible()

    silent = '[{"event": "silent", "detail": "it is down", "id": "1h9", "name": "h9"}]'
    page.route_web_socket("**/v1/logs/*", lambda socket: socket.send(silent))
    page.reload()
    expect(page.get_by_role("alert").filter(has_text="No answer from h9")).to_be_visible()
