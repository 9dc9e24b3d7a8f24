"""Lists of 10,000 containers: the page has only the rows that can be seen, and all of them can be reached."""

import pytest
from playwright.sync_api import Page, expect

from scripts.benchlib.pages import Many, ManyRows
from scripts.lightlib.cluster import LightCluster, LightNode
from tests.ui.conftest import address_of, drop_timers

MANY = Many()
CONTAINERS = "/env/1a5/infra/containers"


@pytest.fixture
def node(page: Page, cluster: LightCluster) -> LightNode:
    """A host whose few rows the pages see many times."""
    # These rows come without pings: on a slow machine the page would take the host for lost.
    drop_timers(page, 10_000)
    return cluster.nodes[0]


def test_long_list_is_drawn_in_part_and_reached_as_a_whole(page: Page, node: LightNode) -> None:
    ManyRows(node, MANY).serve(page)
    page.goto(address_of(node, CONTAINERS))
    table = page.get_by_role("table")
    expect(table).to_have_attribute("aria-rowcount", str(MANY.containers + 1))
    expect(table.get_by_role("link", name="container-1", exact=True)).to_be_visible()
    assert page.locator("tbody > tr").count() < 100
    page.mouse.wheel(0, 200_000)
    expect(table.get_by_role("link", name="container-5000", exact=True)).to_be_visible()
    assert page.locator("tbody > tr").count() < 100
    page.keyboard.press("End")
    expect(table.get_by_role("link", name=f"container-{MANY.containers}", exact=True)).to_be_in_viewport()
    assert page.locator("tbody > tr").count() < 100
    page.get_by_label("Filter: Containers").fill("container-7654")
    expect(table.get_by_role("link", name="container-7654", exact=True)).to_be_in_viewport()
    expect(table).to_have_attribute("aria-rowcount", "2")
    page.get_by_label("Filter: Containers").fill("10.42.39.251")
    expect(table.get_by_role("cell", name="10.42.39.251")).to_be_visible()


def test_change_of_a_container_draws_only_the_box_of_its_host(page: Page, node: LightNode) -> None:
    rows = ManyRows(node, Many(containers=100, services=10, stacks=2, hosts=20))
    rows.serve(page)
    page.goto(address_of(node, "/env/1a5/map"))
    first = page.get_by_role("region", name="host-1", exact=True)
    expect(first.get_by_role("img")).to_have_count(5)
    expect(first.get_by_role("link", name="stack-1/service-1", exact=True)).to_be_visible()
    page.evaluate(
        """() => {
            window.changed = new Set();
            const nameOf = (node) => (node.parentElement.closest("section") ?? node).getAttribute("aria-label");
            new MutationObserver((all) => all.forEach((each) => changed.add(nameOf(each.target))))
                .observe(document.querySelector(".map"), { subtree: true, childList: true, attributes: true });
        }"""
    )
    rows.change(0, state="error", transitioning="error", condition="failed")
    expect(first.get_by_role("img", name="1 in trouble")).to_have_count(1)
    assert page.evaluate("[...changed]") == ["host-1"]
