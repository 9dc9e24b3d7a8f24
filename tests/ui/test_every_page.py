"""What holds for every page: it can be opened by its address, by everybody, on every screen, in both languages."""

import gzip
import re
from collections.abc import Iterator
from functools import cache

import pytest
from playwright.sync_api import Browser, Page, expect

from scripts.lightlib.cluster import ROOT, LightCluster, LightNode, eventually
from tests.ui.conftest import address_of, emptied, findings_of, profile

WEB = ROOT / "node" / "web"
ROUTES = re.findall(r'path: "(/[^"]+)",\s+load', (WEB / "src" / "routes.ts").read_text())
CHINESE = re.compile(r"[\u4e00-\u9fff]")
GO = "(path) => { history.pushState(null, '', path); dispatchEvent(new PopStateEvent('popstate')) }"
COUNT_REQUESTS = """{
    const send = fetch;
    window.requests = { begun: 0, ended: 0 };
    window.fetch = (...given) => {
        requests.begun++;
        const answer = send(...given);
        answer.then((each) => each.clone().blob()).catch(() => {}).then(() => requests.ended++);
        return answer;
    };
}"""
SETTLE = """async () => {
    const picture = () => new Promise((done) => requestAnimationFrame(() => setTimeout(done)));
    for (let quiet = 0, before = -1; quiet < 3; before = requests.ended) {
        await picture();
        quiet = requests.begun === before ? quiet + 1 : 0;
    }
    return true;
}"""
"""Waits for three pictures without a request: effects, which ask for more, run after a picture."""
ENGLISH = """() => {
    const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), found = [];
    while (texts.nextNode()) {
        if (!texts.currentNode.parentElement.closest("code, pre, textarea, script, style, noscript")) {
            found.push(texts.currentNode.data);
        }
    }
    for (const name of ["aria-label", "title", "alt"]) {
        found.push(...[...document.querySelectorAll(`[${name}]`)].map((each) => each.getAttribute(name)));
    }
    return found.filter((text) => /^[A-Z][a-z]+$|[A-Za-z]+ [a-z]+/.test(text) && !/[\\u4e00-\\u9fff]/.test(text));
}"""
"""Finds texts that look like English words or sentences."""
NAMES = {"Corral", "Compose", "Default", "Docker", "Hetzner", "Cattle", "Kubernetes", "Swarm"}
STATIC = r'(?:from|import)\s*"\./([^"]+\.js)"'
ANY = r'(?:from|import)[\s(]*"\./([^"]+\.js)"'
"""Imports in a script; the second also finds those that wait until they are needed."""
LONG = "a-name-that-is-as-long-as-people-really-make-them-in-the-end"


@pytest.fixture(scope="module")
def node(shared_cluster: LightCluster) -> LightNode:
    """A cluster with one of everything, some of it with a long name."""
    node, project = emptied(shared_cluster).nodes[0], "/v1/projects/1a5"
    stack = node.ask("POST", f"{project}/environments", {"name": LONG}).body["id"]
    launch: dict[str, object] = {"imageUuid": f"docker:registry.example.com:5000/{LONG}:1", "ports": ["10086:80"]}
    launch |= {"dataVolumes": ["pages:/pages"], "labels": {"corral.volumes": "per-host"}}
    wish = {"name": LONG, "environmentId": stack, "scale": 2, "startOnCreate": True, "launchConfig": launch}
    service = node.ask("POST", f"{project}/services", wish).body["id"]
    rule = {"sourcePort": 8081, "hostname": f"{LONG}.example.com", "serviceId": service, "targetPort": 80}
    node.ask("POST", f"{project}/loadbalancerservices", {"name": "lb", "environmentId": stack, "portRules": [rule]})
    eventually(lambda: node.ask("GET", f"{project}/services/{service}").body["state"] == "active" or None, "runs")
    return node


class Tab:
    """A tab that goes from page to page as links do: to load axe again costs more than to run it."""

    def __init__(self, page: Page, node: LightNode) -> None:
        self.page = page
        page.add_init_script(COUNT_REQUESTS)
        page.goto(address_of(node, "/env/1a5/apps/stacks"))
        expect(page.get_by_role("link", name=LONG).first).to_be_visible()

    def show(self, path: str) -> None:
        """Go to a page by way of none, and wait until it has all that it asks for."""
        self.page.evaluate(GO, "/nowhere")
        expect(self.page.locator("main > .empty > h2")).to_be_visible()
        self.page.evaluate(GO, path)
        expect(self.page.locator("main h1")).to_be_visible()
        self.page.wait_for_function(SETTLE)


@pytest.fixture(scope="module")
def faults() -> list[str]:
    """Errors in the pages of all tabs."""
    return []


@pytest.fixture(scope="module")
def tabs(browser: Browser, node: LightNode, faults: list[str]) -> Iterator[tuple[Tab, Tab, Page]]:
    """A wide and light tab in English, a narrow and dark one in Chinese, and one that loads each address."""
    small = {"viewport": {"width": 360, "height": 740}, "locale": "zh-CN", "color_scheme": "dark"}
    with profile(browser, faults) as wide, profile(browser, faults, **small) as narrow:
        yield Tab(wide.new_page(), node), Tab(narrow.new_page(), node), wide.new_page()


@cache
def scripts() -> str:
    """Return all scripts of the pages as one text."""
    return "".join(gzip.decompress(path.read_bytes()).decode() for path in (WEB / "dist").glob("*.js.gz"))


def path_of(route: str, node: LightNode) -> str:
    """Return a route with the ids of what the cluster has."""

    def first(plural: str) -> str:
        return str(node.ask("GET", f"/v1/projects/1a5/{plural}?removed_null=true").body["data"][0]["id"])

    if route.endswith(("/container-log", "/console")):
        route += f"?instanceId={first('containers')}"
    lists = {"stackId": "environments", "serviceId": "services", "hostId": "hosts", "containerId": "containers"}
    lists["balancerId"] = "loadbalancerservices"
    fixed = {"templateId": "builtin:wordpress", "provider": "openldap"}
    return re.sub(r":(\w+)", lambda at: first(lists[at[1]]) if at[1] in lists else fixed.get(at[1], "1a5"), route)


@pytest.mark.parametrize("route", ROUTES)
def test_page_can_be_used_by_everybody(
    route: str, tabs: tuple[Tab, Tab, Page], node: LightNode, faults: list[str]
) -> None:
    (wide, narrow, direct), path = tabs, path_of(route, node)
    faults.clear()
    for tab in (wide, narrow):
        tab.show(path)
        assert not findings_of(tab.page)
        width = tab.page.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth")
        assert width <= 0, "the page can be scrolled sideways"
    assert CHINESE.search(narrow.page.locator("main").inner_text())
    # What is not in the scripts comes from people, or from the daemon, which speaks English only.
    assert [text for text in set(narrow.page.evaluate(ENGLISH)) - NAMES if f'"{text}"' in scripts()] == []
    assert not CHINESE.search(wide.page.locator("main").inner_text())
    title = wide.page.locator("main h1").text_content() or ""
    direct.goto(address_of(node, path))
    expect(direct.locator("main h1")).to_have_text(title)
    wide.page.go_back()
    expect(wide.page.locator("main h1")).to_have_count(0)
    wide.page.go_forward()
    expect(wide.page.locator("main h1")).to_have_text(title)
    assert not faults


@pytest.mark.tier(2)
def test_scripts_are_small() -> None:
    sizes = {path.name.removesuffix(".gz"): path.stat().st_size for path in (WEB / "dist").glob("*.js.gz")}
    main = next(name for name in sizes if name in (WEB / "dist" / "index.html").read_text())
    first = _needed(main, STATIC, set())
    assert sum(sizes[name] for name in first) <= 80_000
    pages = _imported(first, ANY) - first
    assert len(pages) > 30
    # A browser loads each page's scripts on demand, so the largest page is the longest wait.  The total bounds growth.
    assert max(sum(sizes[name] for name in _needed(page, ANY, first)) for page in pages) <= 350_000
    assert sum(sizes.values()) <= 545_000


def _imported(names: set[str], pattern: str) -> set[str]:
    scripts = (gzip.decompress((WEB / "dist" / f"{name}.gz").read_bytes()).decode() for name in names)
    return {found for script in scripts for found in re.findall(pattern, script)}


def _needed(name: str, pattern: str, loaded: set[str]) -> set[str]:
    """Return the scripts that a browser has after it has loaded one more, with all that this one imports."""
    new = {name}
    while new:
        loaded = loaded | new
        new = _imported(new, pattern) - loaded
    return loaded
