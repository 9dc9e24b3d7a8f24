"""The web pages with real Docker: from the login to a service on two hosts, its port, its log and a shell in it."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from scripts.demolib.cluster import Cluster
from tests.e2e.day import SPARE
from tests.ui.conftest import find_chromium, profile, running_browser

PORT = 10087


@pytest.fixture
def page(team: Cluster, tmp_path: Path) -> Iterator[Page]:
    """A browser in the network of a host that is no member.  The stack `Default` is gone afterwards."""
    script = tmp_path / "chromium"
    script.write_text(f'#!/bin/sh\nexec nsenter --target={team.lab.space(SPARE).holder} --net {find_chromium()} "$@"\n')
    script.chmod(0o700)
    faults: list[str] = []
    with running_browser(str(script)) as browser, profile(browser, faults) as context:
        yield context.new_page()
    team.node("h1", "stack", "rm", "Default", "--yes", check=False)
    assert not faults


def test_member_gets_from_the_login_to_a_shell_in_a_new_service(page: Page, team: Cluster) -> None:
    page.goto(f"http://{team.lab.address('h2')}:8080/")
    assert page.url.startswith("https://")
    page.get_by_label("Username", exact=True).fill("alice")
    page.get_by_label("Password").fill("pw of alice")
    page.keyboard.press("Enter")
    page.get_by_role("link", name="Add service").first.click()
    page.get_by_label("Image").fill("nginx:1.8-alpine")
    for text in ("front", "Default", "2", f"{PORT}:80"):
        page.keyboard.press("Tab")
        page.keyboard.press("ControlOrMeta+a")
        page.keyboard.type(text)
    page.get_by_role("button", name="Create").click()
    running = page.get_by_role("region", name="Containers").get_by_role("row").filter(has_text="running")
    for host in ("h1", "h2"):
        expect(running.filter(has=page.get_by_role("link", name=host, exact=True))).to_have_count(1)

    with page.context.expect_page() as opened:
        page.get_by_role("link", name=f":{PORT} ↗").first.click()
    expect(opened.value.get_by_role("heading")).to_have_text("Welcome to nginx!")
    opened.value.close()

    service = page.url
    running.filter(has=page.get_by_role("link", name="h1", exact=True)).get_by_role("button", name="More").click()
    page.get_by_role("menuitem", name="Shell").click()
    expect(page).to_have_title(re.compile(r"^Default_front_\d – Shell"))
    expect(page.locator(".xterm-rows")).to_contain_text("#")
    page.keyboard.type("echo $((6 * 7)) from the shell >/proc/1/fd/1; exit 3\r")
    expect(page.get_by_text("exit code 3")).to_be_visible()
    page.goto(f"{service}?tab=logs")
    expect(page.get_by_role("log")).to_contain_text("42 from the shell")
