"""A browser, and a light cluster whose pages it opens.  Each test has a fresh profile; nothing may break the policy.

A failed test leaves a picture.  Traces slow each step down: only `--last-failed` and CORRAL_TRACE=1 record them.
CORRAL_DELAY_MS delays each answer to the browser, which brings races to light.
"""

import os
import shutil
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, BrowserContext, ConsoleMessage, Error, Locator, Page, expect, sync_playwright

from scripts.lightlib.cluster import PATIENCE, ROOT, LightCluster, LightNode, eventually

NETWORK = "127.0.8"
PATIENCE_MS = PATIENCE * 1000
expect.set_options(timeout=PATIENCE_MS)
EXPECTED = ("Failed to load resource", "WebSocket", "Framing ")
"""Begin what the browser says of requests that are refused, and of connections that break: tests cause both."""
# Names make the pages insecure for the browser, as for users: it trusts loopback addresses more than `http://h1:8080`.
NAMES = ", ".join(f"MAP h{number} {NETWORK}.{number}" for number in range(1, 6))
FLAGS = (
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
    # One process less, and no optimizing of scripts that run only once.
    "--in-process-gpu",
    "--js-flags=--max-optimized-bytecode-size=0 --no-maglev --single-threaded-gc --min-semi-space-size=32",
    f"--host-resolver-rules={NAMES}",
)
PROGRAMS = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")
"""The first has the same engine without windows, and opens a page in half the time."""
AXE = ROOT / "node" / "web" / "node_modules" / "axe-core" / "axe.min.js"
PROJECT = "/v1/projects/1a5"


def find_chromium() -> str:
    """Return the path of the distribution's browser."""
    program = next(filter(None, map(shutil.which, PROGRAMS)), None)
    assert program is not None, "no Chromium on PATH: scripts/test installs it"
    return program


@contextmanager
def running_browser(program: str) -> Iterator[Browser]:
    """Start Chromium, or a script that does."""
    flags = [*FLAGS, *(["--no-sandbox"] if os.geteuid() == 0 else [])]
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=flags)
        yield browser
        browser.close()


@pytest.fixture(scope="package")
def browser() -> Iterator[Browser]:
    """One browser for all files."""
    with running_browser(find_chromium()) as browser:
        yield browser


@contextmanager
def profile(browser: Browser, faults: list[str], **options: Any) -> Iterator[BrowserContext]:
    """Open a fresh profile, and note each error in its pages and each violation of the policy."""
    # A post that breathes has the browser paint sixty pictures a second.
    usual: dict[str, Any] = {"viewport": {"width": 1280, "height": 800}, "locale": "en-GB", "reduced_motion": "reduce"}
    usual["ignore_https_errors"] = True  # As a user does who accepts the certificate of the cluster.

    def note(message: ConsoleMessage) -> None:
        if message.type == "error" and not message.text.startswith(EXPECTED):
            faults.append(message.text)

    def delay(page: Page) -> None:
        session = page.context.new_cdp_session(page)
        rates = {"offline": False, "downloadThroughput": -1, "uploadThroughput": -1}
        session.send("Network.enable")
        session.send("Network.emulateNetworkConditions", {"latency": int(os.environ["CORRAL_DELAY_MS"]), **rates})

    with browser.new_context(**usual | options) as context:
        context.set_default_timeout(PATIENCE_MS)
        if os.environ.get("CORRAL_DELAY_MS"):
            context.on("page", delay)
        context.on("console", note)
        context.on("weberror", lambda error: faults.append(str(error.error)))
        yield context


@pytest.fixture
def context(browser: Browser, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[BrowserContext]:
    """A fresh profile; fails the test for each error in a page and each violation of the policy."""
    faults: list[str] = []
    failures = request.session.testsfailed
    is_traced = bool(os.environ.get("CORRAL_TRACE") or request.config.getoption("lf", False))
    with profile(browser, faults) as context:
        if is_traced:
            context.tracing.start(screenshots=True, snapshots=True)
        yield context
        if request.session.testsfailed > failures and context.pages:
            with suppress(Error):
                context.pages[0].screenshot(path=tmp_path / "failed.png")
                print(f"what the browser showed: {tmp_path / 'failed.png'}")
        if is_traced:
            context.tracing.stop(path=tmp_path / "trace.zip")
            print(f"what the browser did: playwright show-trace {tmp_path / 'trace.zip'}")
    assert not faults


@pytest.fixture
def page(context: BrowserContext) -> Page:
    """An empty page of a fresh profile."""
    return context.new_page()


@pytest.fixture(scope="package")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightCluster]:
    """Started once for all files."""
    with LightCluster(tmp_path_factory.mktemp("ui"), network=NETWORK) as cluster:
        cluster.found()
        cluster.join()
        yield cluster


@pytest.fixture
def cluster(shared_cluster: LightCluster) -> LightCluster:
    """Two hosts with access control off, without what other tests have made; the first one leads."""
    return emptied(shared_cluster)


def emptied(cluster: LightCluster) -> LightCluster:
    """Return the cluster once its hosts run, without stacks, containers and volumes."""
    for node in cluster.nodes:
        if not node.is_running():
            cluster.start(node)
    eventually(lambda: not _tidy(cluster.nodes[0]), "the cluster is empty", step=0.1)
    # A failed backup is a problem for as long as its volume exists.
    for row in cluster.nodes[0].ask("GET", f"{PROJECT}/volumes?removed_null=true&limit=-1").body["data"]:
        cluster.nodes[0].ask("DELETE", f"{PROJECT}/volumes/{row['id']}")
    applied = cluster.nodes[0].cluster()["appliedIndex"]
    eventually(lambda: cluster.nodes[1].cluster()["appliedIndex"] >= applied, "the other host knows that")
    return cluster


def _tidy(node: LightNode) -> bool:
    """Remove what tests make, and take back what they do to hosts; tell whether there was anything."""

    def rows(path: str) -> list[Any]:
        return list(node.ask("GET", f"{path}?removed_null=true&limit=-1").body["data"])

    left = [row for row in rows("/v1/projects") if row["id"] != "1a5"]
    left += rows(f"{PROJECT}/environments") or rows(f"{PROJECT}/containers") or rows(f"{PROJECT}/certificates")
    for row in left:
        node.ask("DELETE", row["links"]["self"].removeprefix(node.url))
    for host in rows(f"{PROJECT}/hosts"):
        path = f"{PROJECT}/hosts/{host['id']}"
        if host["description"] or any(not name.startswith("io.rancher.") for name in host["labels"]):
            node.ask("PUT", path, {"description": "", "labels": {}})
        if (host["state"], host["transitioning"]) != ("active", "no"):
            node.ask("POST", f"{path}?action=activate")
            left.append(host)
    return bool(left)


def address_of(node: LightNode, path: str = "/") -> str:
    """Return a page's address by the host's name, as users know it."""
    return f"http://{node.name}:{node.api_port}{path}"


def wait_state(node: LightNode, path: str, state: str) -> Any:
    """Return a resource of the first environment, once this host knows it in a state."""

    def look() -> Any:
        row = node.ask("GET", f"{PROJECT}/{path}").body
        return row if (row.get("state"), row.get("transitioning")) == (state, "no") else None

    return eventually(look, f"{path} is {state}")


def text_in(editor: Locator) -> str:
    """Return the lines that an editor shows, without its notes."""
    expect(editor).to_be_visible()
    return "\n".join(editor.locator(".cm-line").all_text_contents())


def wait_for_event(page: Page, look: Callable[[], object], what: str) -> None:
    """Wait for what a handler of the page's events notes: handlers run only during calls to the browser."""
    eventually(lambda: page.evaluate("0") or look(), what)


def drop_timers(page: Page, from_ms: int) -> None:
    """Have timers of this length and longer never end.

    What the page does all the same, it does in less time.  A stopwatch would measure the machine instead.
    """
    page.add_init_script(f"""for (const name of ["setTimeout", "setInterval"]) {{
        const start = window[name].bind(window);
        window[name] = (act, ms = 0) => (ms < {from_ms} ? start(act, ms) : 0);
    }}""")


@contextmanager
def other_site(address: str, html: str, port: int = 0) -> Iterator[int]:
    """Serve a page that is not ours; yields its port."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.end_headers()
            self.wfile.write(html.encode())

        def log_message(self, format: str, *arguments: object) -> None:
            """Say nothing."""

    with ThreadingHTTPServer((address, port), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


def findings_of(page: Page) -> list[str]:
    """Return what axe finds, each with the first place."""
    if not page.evaluate("'axe' in window"):
        page.evaluate(f"() => {{ {AXE.read_text()} }}")
    return list(
        page.evaluate("""async () => {
            const { violations } = await axe.run({ resultTypes: ["violations"], selectors: false });
            return violations.map((each) => `${each.id}: ${each.nodes[0].html.slice(0, 200)}`);
        }""")
    )
