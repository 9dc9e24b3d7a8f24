"""The choice of an orchestration, and the start as the hosts report it.  tests/e2e has the real orchestrators."""

import re
from pathlib import Path

from playwright.sync_api import Page, expect

from scripts.lightlib.cluster import LightCluster
from tests.ui.conftest import NETWORK, address_of, findings_of
from tests.ui.test_access import Admin


def test_new_environment_opens_on_its_orchestrator_and_can_choose_again(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    page.goto(address_of(node, "/settings/env/add"))
    page.get_by_label("Name", exact=True).fill("pods")
    page.get_by_role("radio", name="Cattle").focus()
    page.keyboard.press("ArrowRight")
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("heading", name="No hosts yet")).to_be_visible()
    menu = page.get_by_role("navigation", name="Main menu")
    expect(menu.get_by_role("link").nth(1)).to_have_text("Kubernetes")
    assert not findings_of(page)

    home = page.url
    for beginning in (address_of(node), home.removesuffix("/kubernetes")):
        page.goto(beginning)
        expect(page.get_by_role("link", name="Add a host")).to_be_visible()
        page.get_by_role("link", name="Open Kubernetes").click()
        expect(page).to_have_url(home)

    page.goto(address_of(node, "/settings/env"))
    page.get_by_role("row").filter(has_text="Kubernetes").get_by_role("link", name="pods").click()
    page.get_by_role("radio", name="Swarm").check()
    page.get_by_role("button", name="Save", exact=True).click()
    expect(menu.get_by_role("link").nth(1)).to_have_text("Swarm")
    page.goto(home)
    expect(page.get_by_text("This environment does not run on Kubernetes.")).to_be_visible()


def test_start_shows_what_a_host_lacks(page: Page, tmp_path: Path) -> None:
    with LightCluster(tmp_path, network=NETWORK) as cluster:
        node = cluster.found()
        page.goto(address_of(node, "/settings/env/1a5"))
        page.get_by_role("radio", name="Swarm").check()
        page.get_by_role("button", name="Save", exact=True).click()
        page.get_by_role("link", name="Swarm", exact=True).click()
        host = page.get_by_role("region", name="Hosts ready: 0 of 1").get_by_role("listitem")
        expect(host).to_contain_text(re.compile(r"h1.*needs attention.*memory"))
        expect(page.get_by_role("tablist")).to_have_count(0)
        page.set_viewport_size({"width": 360, "height": 740})
        assert page.evaluate("document.documentElement.scrollWidth") == 360
        assert not findings_of(page)


def test_administrator_sees_the_orchestrator_of_others(page: Page, tmp_path: Path) -> None:
    with LightCluster(tmp_path, network=NETWORK) as cluster:
        admin = Admin(cluster.found())
        owner = {"externalId": admin.add_user("bob"), "externalIdType": "rancher_id", "role": "owner"}
        made = admin.ask("POST", "/v1/projects", {"name": "of-bob", "swarm": True, "members": [owner]})
        assert made["id"] not in [each["id"] for each in admin.ask("GET", "/v1/projects")["data"]]
        admin.open(page, f"/env/{made['id']}/swarm")
        expect(page.get_by_role("heading", name="No hosts yet")).to_be_visible()
