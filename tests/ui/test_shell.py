"""A shell in a container, from the browser."""

import re

import pytest
from playwright.sync_api import Dialog, Page, Route, expect

from scripts.lightlib.cluster import LightCluster
from tests.ui.conftest import address_of, wait_for_event, wait_state

CONTAINERS = "/v1/projects/1a5/containers"
PROMPT = r"[^$]*\$\s*$"
"""The shell waits for the next line."""


@pytest.mark.tier(2)
def test_shell_takes_all_keys_and_tells_how_it_ended(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    made = node.ask("POST", CONTAINERS, {"name": "box", "imageUuid": "docker:busybox"}).body
    wait_state(cluster.nodes[1], f"containers/{made['id']}", "running")
    page.goto(address_of(cluster.nodes[1], f"/env/1a5/infra/containers/{made['id']}"))
    page.get_by_role("link", name="Shell").click()
    expect(page.get_by_role("heading", name="box")).to_be_visible()
    expect(page).to_have_title("box – Shell – Corral")
    screen = page.locator(".xterm-rows")
    expect(screen).to_contain_text("$")
    below = "screen => screen.closest('.card').getBoundingClientRect().bottom - screen.getBoundingClientRect().bottom"
    assert screen.evaluate(below) > 0

    light = screen.evaluate("screen => getComputedStyle(screen).color")
    page.emulate_media(color_scheme="dark")
    expect(screen).not_to_have_css("color", light)

    size = re.compile(r"^\d+ \d+\s*$")
    page.keyboard.type("stty size\r")
    rows, columns = map(int, screen.get_by_text(size).inner_text().split())
    page.set_viewport_size({"width": 700, "height": 600})
    expect(screen.locator("> div")).not_to_have_count(rows)
    page.keyboard.type("sleep 9\r")
    page.keyboard.press("Control+c")
    page.keyboard.press("Control+k")
    page.keyboard.type("stty size\r")
    expect(screen).to_contain_text("^C")
    fewer_rows, fewer_columns = map(int, screen.get_by_text(size).nth(1).inner_text().split())
    assert fewer_rows < rows
    assert fewer_columns < columns
    expect(page.get_by_role("dialog")).to_have_count(0)

    asked: list[str] = []

    def refuse(dialog: Dialog) -> None:
        asked.append(dialog.message)
        dialog.dismiss()

    page.on("dialog", refuse)
    page.keyboard.type(r"printf '\033]8;;http://elsewhere.test/\033\\link\033]8;;\033\\\n'" + "\r")
    expect(screen).to_contain_text(re.compile(rf"link{PROMPT}"))
    screen.get_by_text("link", exact=True).click(force=True)
    wait_for_event(page, lambda: asked, "the page asks")
    assert "http://elsewhere.test/" in asked[0]
    assert len(page.context.pages) == 1

    page.keyboard.type("exit 3\r")
    expect(page.get_by_text("exit code 3")).to_be_visible()
    page.get_by_role("button", name="New shell").click()
    expect(page.get_by_text("exit code 3")).to_have_count(0)
    expect(screen).to_contain_text(re.compile(rf"exit 3{PROMPT}"))
    page.keyboard.type("echo again\r")
    expect(screen.get_by_text("again", exact=True)).to_be_visible()


def test_keys_that_are_typed_while_the_shell_connects_arrive(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    made = node.ask("POST", CONTAINERS, {"name": "far", "imageUuid": "docker:busybox"}).body
    wait_state(node, f"containers/{made['id']}", "running")
    held: list[Route] = []
    page.route(re.compile("action=execute"), lambda route: held.append(route))
    page.goto(address_of(node, f"/env/1a5/infra/console?instanceId={made['id']}"))
    wait_for_event(page, lambda: held, "the page asks for a shell")
    page.keyboard.type("exit 7\r")
    held[0].continue_()
    expect(page.get_by_text("exit code 7")).to_be_visible()


def test_container_without_a_shell_says_so(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    made = node.ask("POST", CONTAINERS, {"name": "empty", "imageUuid": "docker:scratch"}).body
    wait_state(node, f"containers/{made['id']}", "running")
    page.goto(address_of(node, f"/env/1a5/infra/console?instanceId={made['id']}"))
    expect(page.get_by_text("There is no shell in this container")).to_be_visible()
    # The page is still there while the next one loads.
    asked: list[str] = []
    page.on("request", lambda request: asked.append(request.method))
    page.get_by_role("link", name="Hosts").click()
    expect(page.get_by_role("heading", name="Hosts")).to_be_visible()
    assert "POST" not in asked
