"""What holds for every page: it can be opened by its address, by everybody, on every screen, in both languages."""

import gzip
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect

from scripts.lightlib.cluster import ROOT, LightCluster, LightNode, eventually
from tests.ui.conftest import NETWORK, address_of

WEB = ROOT / "node" / "web"
ROUTES = re.findall(r'path: "(/[^"]+)",\s+load', (WEB / "src" / "routes.ts").read_text())
AXE = WEB / "node_modules" / "axe-core" / "axe.min.js"
CHINESE = re.compile(r"[\u4e00-\u9fff]")
LONG = "a-name-that-is-as-long-as-people-really-make-them-in-the-end"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LightNode]:
    """A cluster with one of everything, some of it with a long name."""
    with LightCluster(tmp_path_factory.mktemp("pages"), network=NETWORK) as cluster:
        node = cluster.found()
        cluster.join()
        project = "/v1/projects/1a5"
        stack = node.ask("POST", f"{project}/environments", {"name": LONG}).body["id"]
        launch = {"imageUuid": f"docker:registry.example.com:5000/{LONG}:1", "ports": ["10086:80"]}
        wish = {"name": LONG, "environmentId": stack, "scale": 2, "startOnCreate": True, "launchConfig": launch}
        service = node.ask("POST", f"{project}/services", wish).body["id"]
        eventually(lambda: node.ask("GET", f"{project}/services/{service}").body["state"] == "active" or None, "runs")
        yield node


def path_of(route: str, node: LightNode) -> str:
    """Return a route with the ids of what the cluster has."""

    def first(plural: str) -> str:
        return str(node.ask("GET", f"/v1/projects/1a5/{plural}").body["data"][0]["id"])

    if route.endswith(("/container-log", "/console")):
        route += f"?instanceId={first('containers')}"
    lists = {"stackId": "environments", "serviceId": "services", "hostId": "hosts", "containerId": "containers"}
    return re.sub(r":(\w+)", lambda found: first(lists[found[1]]) if found[1] in lists else "1a5", route)


def findings_of(page: Page) -> list[str]:
    """Return what axe finds, each with the first place."""
    page.evaluate(AXE.read_text())
    found: Any = page.evaluate("axe.run({ resultTypes: ['violations'] })")
    return [f"{each['id']}: {each['nodes'][0]['html'][:200]}" for each in found["violations"]]


@pytest.mark.parametrize("route", ROUTES)
def test_page_can_be_used_by_everybody(route: str, browser: Browser, node: LightNode) -> None:
    wide = browser.new_page(viewport={"width": 1280, "height": 800}, locale="en-GB")
    narrow = browser.new_page(viewport={"width": 360, "height": 740}, locale="zh-CN", color_scheme="dark")
    faults: list[str] = []
    for page in (wide, narrow):
        page.on("pageerror", lambda error: faults.append(str(error)))
        page.goto(address_of(node, path_of(route, node)))
        expect(page.locator("main")).to_be_visible()
        page.wait_for_load_state("networkidle")
        assert not findings_of(page)
        width = page.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth")
        assert width <= 0, "the page can be scrolled sideways"
        assert not faults
    assert CHINESE.search(narrow.locator("main").inner_text())
    assert not CHINESE.search(wide.locator("main").inner_text())
    wide.close()
    narrow.close()


def test_scripts_before_the_first_picture_are_small() -> None:
    dist = WEB / "dist"
    sizes = {path.name: path.stat().st_size for path in dist.glob("*.js.gz")}
    text = (dist / "index.html").read_text()
    first = sum(size for name, size in sizes.items() if name.removesuffix(".gz") in text) + _shared(dist, text)
    assert first <= 80_000
    assert sum(sizes.values()) <= 350_000


def _shared(dist: Path, text: str) -> int:
    """Return the size of the files that the first script needs at once."""
    main = next(path for path in dist.glob("main-*.js.gz") if path.name.removesuffix(".gz") in text)
    script = gzip.decompress(main.read_bytes()).decode()
    needed = set(re.findall(r'(?:from|import)\s*"\./([^"]+\.js)"', script))
    return sum((dist / f"{name}.gz").stat().st_size for name in needed)
