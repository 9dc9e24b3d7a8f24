"""What goes wrong around the pages: the host is gone, another site asks, the browser's clock is off."""

import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from playwright.sync_api import Page, expect

from scripts.lightlib.cluster import LightCluster
from tests.ui.conftest import NETWORK, address_of

STACKS = "/env/1a5/apps/stacks"
PROJECT = "/v1/projects/1a5"
LATE = 30_000
"""The page waits up to 10 s between two tries."""


def test_page_of_a_dead_host_says_so_and_catches_up_when_it_returns(page: Page, cluster: LightCluster) -> None:
    first, second = cluster.nodes
    made = first.ask("POST", f"{PROJECT}/environments", {"name": "old"}).body["id"]
    page.goto(address_of(second, f"{STACKS}?kept=1"))
    expect(page.get_by_role("link", name="old")).to_be_visible()
    # Until then, the page may not know the other host.
    page.wait_for_load_state("networkidle")
    cluster.kill(second)
    expect(page.get_by_text("has not answered since")).to_be_visible(timeout=LATE)
    expect(page.get_by_role("link", name=first.name)).to_have_attribute("href", re.compile(f"{first.address}.*kept=1"))
    first.ask("DELETE", f"{PROJECT}/environments/{made}")
    first.ask("POST", f"{PROJECT}/environments", {"name": "new"})
    cluster.start(second)
    expect(page.get_by_text("has not answered since")).to_have_count(0, timeout=LATE)
    expect(page.locator("main")).to_contain_text("new")
    expect(page.get_by_role("link", name="old")).to_have_count(0)


class OtherSite(BaseHTTPRequestHandler):
    """A page with an empty frame."""

    def do_GET(self) -> None:
        """Return it."""
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<iframe></iframe>")

    def log_message(self, format: str, *arguments: object) -> None:
        """Say nothing."""


@pytest.fixture
def other_site() -> Iterator[str]:
    """The address of a page that is not ours."""
    with ThreadingHTTPServer((f"{NETWORK}.5", 0), OtherSite) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://h5:{server.server_port}/"
        server.shutdown()


def test_page_of_another_site_changes_nothing_and_shows_nothing(
    page: Page, cluster: LightCluster, other_site: str
) -> None:
    node = cluster.nodes[0]
    target = address_of(node)
    page.goto(other_site)
    send = "url => fetch(url, { method: 'POST', mode: 'no-cors', body: '{\"name\":\"stolen\"}' }).then(() => 'sent')"
    assert page.evaluate(send, f"{target}{PROJECT[1:]}/environments") == "sent"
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


def test_change_whose_answer_is_lost_may_have_happened(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], f"{STACKS}/add"))
    page.route("**/environments", lambda route: route.abort())
    page.get_by_label("Name").fill("lost")
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("alert")).to_contain_text("It may have happened")
    expect(page.get_by_label("Name")).to_have_value("lost")
