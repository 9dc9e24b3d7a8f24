"""A browser, and light clusters whose pages it opens.  Each test has a fresh profile; nothing may break the policy."""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, BrowserContext, ConsoleMessage, Page, expect, sync_playwright

from scripts.lightlib.cluster import LightCluster, LightNode

NETWORK = "127.0.8"
PATIENCE_MS = 20_000
expect.set_options(timeout=PATIENCE_MS)
# Names make the pages insecure for the browser, as for users: it trusts loopback addresses more than `http://h1:8080`.
EXPECTED = ("Failed to load resource", "WebSocket", "Framing ")
"""Begin what the browser says of requests that are refused, and of connections that break: tests cause both."""
NAMES = ", ".join(f"MAP h{number} {NETWORK}.{number}" for number in range(1, 6))
FLAGS = (
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
    f"--host-resolver-rules={NAMES}",
)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark all of this folder: it starts daemons and a browser."""
    for item in items:
        if Path(__file__).parent in item.path.parents:
            item.add_marker(pytest.mark.light)


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    """The browser of the distribution."""
    program = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
    assert program is not None, "no Chromium on PATH: scripts/test installs it"
    flags = [*FLAGS, *(["--no-sandbox"] if os.geteuid() == 0 else [])]
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=flags)
        yield browser
        browser.close()


@pytest.fixture
def context(browser: Browser, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[BrowserContext]:
    """A fresh profile; fails the test for each error in a page and each violation of the policy."""
    context = browser.new_context(viewport={"width": 1280, "height": 800}, locale="en-GB")
    context.set_default_timeout(PATIENCE_MS)
    faults: list[str] = []

    def note(message: ConsoleMessage) -> None:
        if message.type == "error" and not message.text.startswith(EXPECTED):
            faults.append(message.text)

    context.on("console", note)
    context.on("weberror", lambda error: faults.append(str(error.error)))
    context.tracing.start(screenshots=True, snapshots=True)
    yield context
    kept = tmp_path / "trace.zip"
    context.tracing.stop(path=kept)
    context.close()
    print(f"what the browser did: playwright show-trace {kept}")
    assert not faults


@pytest.fixture
def page(context: BrowserContext) -> Page:
    """An empty page of a fresh profile."""
    return context.new_page()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightCluster]:
    """A cluster of two hosts with access control off, for tests that leave it as they found it."""
    with LightCluster(tmp_path_factory.mktemp("ui"), network=NETWORK) as cluster:
        cluster.found()
        cluster.join()
        yield cluster


def address_of(node: LightNode, path: str = "/") -> str:
    """Return a page's address by the host's name, as users know it."""
    return f"http://{node.name}:{node.api_port}{path}"
