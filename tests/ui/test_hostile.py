"""What goes wrong between a browser and the pages: strange links, no storage, lost answers."""

from itertools import count
from urllib.parse import quote

import pytest
from playwright.sync_api import Page, expect

from scripts.lightlib.cluster import LightCluster
from tests.ui.conftest import address_of

PROJECT = "/v1/projects/1a5"


@pytest.mark.parametrize("page_name", ["console", "container-log"])
def test_link_to_a_page_changes_nothing(page: Page, cluster: LightCluster, page_name: str) -> None:
    node = cluster.nodes[0]
    made = node.ask("POST", f"{PROJECT}/environments", {"name": f"kept-{page_name}"}).body["id"]
    # These pages send a POST as soon as they open: the id must not lead it elsewhere.
    strange = quote(f"../environments/{made}?_method=DELETE&x=", safe="")
    with page.expect_response(lambda response: response.request.method == "POST") as answer:
        page.goto(address_of(node, f"/env/1a5/infra/{page_name}?instanceId={strange}"))
    assert answer.value.status == 404
    expect(page.get_by_role("alert").first).to_be_visible()
    assert node.ask("GET", f"{PROJECT}/environments/{made}").body["state"] == "active"


@pytest.mark.parametrize("storage", ["localStorage", "sessionStorage"])
def test_pages_work_in_a_browser_that_keeps_nothing(page: Page, cluster: LightCluster, storage: str) -> None:
    refuse = "{ get() { throw new DOMException('denied', 'SecurityError') } }"
    page.add_init_script(f"Object.defineProperty(window, '{storage}', {refuse})")
    page.goto(address_of(cluster.nodes[0]))
    page.get_by_role("button", name="Hide").click()
    page.get_by_role("link", name="Add service").click()
    page.get_by_label("Image").fill("nginx")
    page.get_by_label("Stack").fill("shop")
    expect(page.get_by_role("button", name="Create")).to_be_enabled()
    expect(page.get_by_role("alert")).to_have_count(0)


def test_buttons_return_when_the_rights_could_not_be_read_at_first(page: Page, cluster: LightCluster) -> None:
    # Not `times=1`: requests that are under way when Playwright stops intercepting may never be sent.
    tries = count()
    page.route("**/v1/projects/1a5/schemas", lambda route: route.continue_() if next(tries) else route.abort())
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/stacks"))
    expect(page.get_by_role("link", name="Add service")).to_be_visible()


@pytest.mark.tier(2)
def test_hostile_texts_stay_text_and_within_a_narrow_page(page: Page, cluster: LightCluster) -> None:
    node, markup = cluster.nodes[0], "<img src=x onerror=alert(1)>"
    text = f"javascript:alert(1)//{markup}\u202e".ljust(255, "W")
    stack = node.ask("POST", f"{PROJECT}/environments", {"name": "hostile", "description": text}).body["id"]
    launch = {"imageUuid": "docker:nginx", "labels": {"a": text}, "environment": {"A": text}}
    wish = {"name": "web", "description": text, "environmentId": stack, "launchConfig": launch}
    service = node.ask("POST", f"{PROJECT}/services", wish).body["id"]
    container = node.ask("POST", f"{PROJECT}/containers", {"description": text, **launch}).body["id"]
    name = text.replace("\u202e", "W")
    assert node.ask("PUT", f"{PROJECT}/hosts/1h2", {"description": text, "labels": {"a": text}}).status == 200
    assert node.ask("POST", f"{PROJECT}/apikeys", {"name": name, "description": text}).status == 201
    page.set_viewport_size({"width": 360, "height": 740})
    of_stack = (f"apps/stacks/{stack}{rest}" for rest in ("?tab=compose", f"/services/{service}?tab=labels"))
    too_wide = []
    for path in (*of_stack, f"infra/containers/{container}?tab=labels", "infra/hosts", "infra/hosts/1h2", "api"):
        page.goto(address_of(node, f"/env/1a5/{path}"))
        expect(page.locator("main")).to_contain_text(markup)
        expect(page.locator("img[src=x], [href^='javascript']")).to_have_count(0)
        if page.evaluate("document.documentElement.scrollWidth > document.documentElement.clientWidth"):
            too_wide.append(path)
    assert not too_wide
