"""The pages of services and stacks: scaling, upgrades and their ways on, placement, and names."""

import re
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, Route, expect

from scripts.lightlib.cluster import LightCluster, LightNode, eventually, free_port, run_node
from tests.ui.conftest import address_of, drop_timers, other_site, wait_for_event, wait_state

PROJECT = "/v1/projects/1a5"
PORT = 10086
COUNT_RUNNING = """() => {
    const count = (row) => [row.querySelector("a").textContent, row.querySelectorAll(".fence > .is-good").length];
    const note = () => running.push(Object.fromEntries([...document.querySelectorAll("tbody > tr")].map(count)));
    window.running = [];
    new MutationObserver(note).observe(document.body, { subtree: true, childList: true, attributes: true });
    note();
}"""
"""Notes after each change of a stack's page how many containers of each service it shows as running."""


class Shop:
    """A stack `shop` in a cluster, and its pages."""

    def __init__(self, cluster: LightCluster) -> None:
        self.nodes = cluster.nodes
        self.id = self.make("environments", {"name": "shop"})["id"]

    def make(self, plural: str, fields: dict[str, Any]) -> dict[str, Any]:
        answer = self.nodes[0].ask("POST", f"{PROJECT}/{plural}", fields)
        assert answer.status == 201, answer.body
        return dict(answer.body)

    def add_service(self, name: str, image: str = "nginx:1.8", *, scale: int = 1, **launch: Any) -> str:
        config = {"imageUuid": f"docker:{image}", **launch}
        fields = {"name": name, "environmentId": self.id, "scale": scale, "launchConfig": config, "startOnCreate": True}
        return str(self.make("services", fields)["id"])

    def act(self, service: str, action: str, fields: dict[str, Any] | None = None) -> None:
        """Do something by the API, as a colleague or a script does."""
        wait_state(self.nodes[0], f"services/{service}", "active")
        answer = self.nodes[0].ask("POST", f"{PROJECT}/services/{service}?action={action}", fields or {})
        assert answer.status < 300, answer.body

    def upgrade(self, service: str, image: str) -> None:
        strategy = {"launchConfig": {"imageUuid": f"docker:{image}"}, "batchSize": 2, "intervalMillis": 100}
        self.act(service, "upgrade", {"inServiceStrategy": strategy})

    def containers(self, service: str) -> dict[str, str]:
        """Return the states of the service's containers by their ids."""
        rows = self.nodes[0].ask("GET", f"{PROJECT}/containers?limit=-1").body["data"]
        return {row["id"]: row["state"] for row in rows if row["serviceId"] == service and row["state"] != "removed"}

    def page_of(self, service: str = "", tab: str = "", node: LightNode | None = None) -> str:
        path = f"/env/1a5/apps/stacks/{self.id}" + (f"/services/{service}" if service else "")
        return address_of(node or self.nodes[0], path + (f"?tab={tab}" if tab else ""))


@pytest.fixture
def shop(cluster: LightCluster) -> Shop:
    return Shop(cluster)


def rows_of(page: Page, label: str = "Containers") -> Locator:
    return page.get_by_role("region", name=label).get_by_role("table").locator("tbody").get_by_role("row")


def test_one_container_more_goes_to_the_other_host(page: Page, shop: Shop) -> None:
    service = shop.add_service("web")
    page.goto(shop.page_of(service))
    expect(rows_of(page)).to_have_count(1)
    held: list[Route] = []
    page.route(f"**/services/{service}", lambda route: held.append(route), times=1)
    page.get_by_role("button", name="One more container").click()
    expect(page.get_by_text("Working")).to_be_visible()
    expect(page.get_by_role("textbox", name="Scale")).to_have_value("1")
    wait_for_event(page, lambda: held, "the change is on its way")
    held[0].continue_()
    expect(rows_of(page).filter(has_text="running")).to_have_count(2)
    expect(rows_of(page).filter(has_text="h1")).to_have_count(1)
    expect(rows_of(page).filter(has_text="h2")).to_have_count(1)
    expect(page.get_by_text("2/2 running")).to_be_visible()


def test_scale_is_typed_and_follows_what_others_change_within_a_second(page: Page, shop: Shop) -> None:
    service = shop.add_service("web")
    drop_timers(page, 500)
    page.goto(shop.page_of(service))
    scale = page.get_by_role("textbox", name="Scale")
    for text in (" ", "1e3"):  # Once these were 0 and 1,000 containers.
        scale.fill(text)
        scale.press("Enter")
        expect(page.get_by_role("alert")).to_contain_text(f"“{text}” is no number")
    scale.fill("3")
    scale.press("Enter")
    expect(rows_of(page).filter(has_text="running")).to_have_count(3)
    for count in (2, 4):
        # What `rancher-compose scale` sends (tests/clients/rancher_compose.py), to the other host.
        wait_state(shop.nodes[1], f"services/{service}", "active")
        assert shop.nodes[1].ask("PUT", f"/v1/services/{service}", {"scale": count}).status < 300
        expect(scale).to_have_value(str(count))
        expect(rows_of(page)).to_contain_text(["running"] * count)
        expect(rows_of(page)).to_have_count(count)


@pytest.mark.tier(2)
def test_upgrade_keeps_old_containers_until_it_is_finished(page: Page, shop: Shop) -> None:
    service = shop.add_service("web", scale=2)
    page.goto(shop.page_of(service))
    expect(rows_of(page).filter(has_text="running")).to_have_count(2)
    shop.upgrade(service, "nginx:1.9")
    expect(rows_of(page).filter(has_text="kept").filter(has_text="nginx:1.8")).to_have_count(2)
    expect(page.get_by_text("nginx:1.8 → nginx:1.9")).to_be_visible()
    page.get_by_text("What changes").click()
    expect(page.get_by_role("table", name="What changes: 1 change")).to_contain_text("imageUuid")
    page.get_by_role("button", name="Finish").click()
    expect(rows_of(page)).to_have_count(2)
    expect(rows_of(page).filter(has_text="nginx:1.9")).to_have_count(2)
    expect(page.get_by_role("button", name="Roll back")).to_have_count(0)


def test_rollback_starts_the_same_containers_again(page: Page, shop: Shop) -> None:
    service = shop.add_service("web", scale=2)
    page.goto(shop.page_of(service))
    expect(rows_of(page).filter(has_text="running")).to_have_count(2)
    before = shop.containers(service)
    shop.upgrade(service, "nginx:1.9")
    expect(rows_of(page).filter(has_text="kept")).to_have_count(2)
    page.get_by_role("button", name="Roll back").press("Enter")
    expect(rows_of(page)).to_have_count(2)
    expect(rows_of(page).filter(has_text="running").filter(has_text="nginx:1.8")).to_have_count(2)
    assert shop.containers(service) == before


def test_earlier_version_runs_again(page: Page, shop: Shop) -> None:
    service = shop.add_service("web")
    page.goto(shop.page_of(service, "versions"))
    expect(rows_of(page, "Versions").filter(has_text="current")).to_have_count(1)
    shop.upgrade(service, "nginx:1.9")
    page.get_by_role("button", name="Finish").click()
    page.get_by_role("button", name="Restore").click()
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("table")).to_contain_text("nginx:1.8")
    dialog.get_by_role("button", name="Upgrade").click()
    expect(page.get_by_text("nginx:1.9 → nginx:1.8")).to_be_visible()


def test_page_says_why_no_host_fits_until_one_does(page: Page, shop: Shop) -> None:
    first = shop.add_service("first", scale=2, ports=[f"{PORT}:80"])
    wait_state(shop.nodes[0], f"services/{first}", "active")
    second = shop.add_service("second", ports=[f"{PORT}:80"])
    page.goto(shop.page_of(second))
    page.get_by_role("link", name="See why, host by host").click()
    expect(page.get_by_text("One more container has no place: no host fits")).to_be_visible()
    hosts = rows_of(page, "Candidate hosts")
    for name in ("h1", "h2"):
        expect(hosts.filter(has_text=name).filter(has_text=f"port {PORT}/tcp taken")).to_have_count(1)
    shop.nodes[0].ask("PUT", f"{PROJECT}/services/{first}", {"scale": 1})
    expect(page.get_by_text("1/1 running")).to_be_visible()
    expect(page.get_by_role("link", name=f":{PORT} ↗")).to_have_attribute("rel", "noopener noreferrer")


def test_last_lines_of_a_container_that_ends_again_and_again_are_shown(page: Page, shop: Shop) -> None:
    service = shop.add_service("web", command=["sh", "-c", "echo no such file; exit 3"])
    page.goto(shop.page_of(service))
    expect(page.get_by_role("region", name="What is wrong")).to_contain_text("no such file")
    expect(page.get_by_text("web_1: exited with code 3")).to_be_visible()
    expect(rows_of(page)).to_contain_text("restarting")
    expect(page.get_by_role("link", name="See why")).to_have_count(0)


def test_long_names_keep_the_end_that_tells_containers_apart(page: Page, shop: Shop) -> None:
    service = shop.add_service("nginx-alpine-service-of-the-whole-shop", scale=2)
    page.goto(shop.page_of(service))
    expect(rows_of(page)).to_have_count(2)
    hidden = "link => link.getBoundingClientRect().right - link.firstChild.getBoundingClientRect().right"
    for number in (1, 2):
        name = f"shop_nginx-alpine-service-of-the-whole-shop_{number}"
        link = page.get_by_role("link", name=name)
        expect(link).to_have_text(name)
        assert -1 < link.evaluate(hidden) < 1


def test_newest_line_of_a_log_is_in_the_window(page: Page, shop: Shop) -> None:
    command = "; ".join([f"echo line {number}" for number in range(99)] + ["echo newest", "sleep 1d"])
    service = shop.add_service("web", command=["sh", "-c", command])
    page.goto(shop.page_of(service, "logs"))
    expect(page.get_by_role("log").get_by_text("newest")).to_be_in_viewport()
    expect(page.get_by_text("100 lines")).to_be_in_viewport()


def test_service_that_replaces_another_takes_over_live(page: Page, shop: Shop) -> None:
    node = shop.nodes[0]
    old, _ = shop.add_service("old", scale=2), shop.add_service("new", scale=0, ports=[f"{PORT}:80"])
    page.goto(shop.page_of())
    expect(rows_of(page, "Services")).to_have_count(2)
    page.evaluate(COUNT_RUNNING)
    wait_state(node, f"services/{old}", "active")
    eventually(lambda: page.evaluate("running.at(-1)") == {"old": 2, "new": 0}, "the old ones run")
    page.evaluate("running.splice(0, running.length - 1)")
    # The port leaves no place for the second new container: half way, the upgrade waits for the other host.
    node.ask("POST", f"{PROJECT}/hosts/1h2?action=deactivate")
    wait_state(node, "hosts/1h2", "inactive")
    ran = run_node("service", "replace", "--url", node.url, "--no-wait", "--interval", "0.1", "shop/old", "shop/new")
    assert ran.code == 0, ran.err
    eventually(lambda: page.evaluate("running.at(-1)") == {"old": 1, "new": 1}, "half of them are replaced")
    node.ask("POST", f"{PROJECT}/hosts/1h2?action=activate")
    expect(rows_of(page, "Services").filter(has_text="old").get_by_text("0/0")).to_be_visible()
    seen = page.evaluate("running")
    assert seen[-1] == {"old": 0, "new": 2}
    assert min(each["old"] + each["new"] for each in seen) == 2


def test_endpoint_opens_what_listens_there_in_a_tab_of_its_own(page: Page, shop: Shop) -> None:
    # Containers in memory listen nowhere: a server at the published port of the host takes that part.
    port = free_port("0.0.0.0")
    service = shop.add_service("web", ports=[f"{port}:80"])
    [endpoint] = eventually(lambda: wait_state(shop.nodes[0], f"services/{service}", "active")["publicEndpoints"], "up")
    page.goto(shop.page_of(service))
    with other_site(endpoint["ipAddress"], "<h1>Welcome to nginx!</h1>", port):
        with page.context.expect_page() as opened:
            page.get_by_role("link", name=f":{port} ↗").click()
        expect(opened.value.get_by_role("heading")).to_have_text("Welcome to nginx!")
    assert opened.value.evaluate("[window.opener, document.referrer]") == [None, ""]


def test_stack_is_renamed_by_keyboard(page: Page, shop: Shop) -> None:
    page.goto(shop.page_of())
    page.get_by_role("button", name="More: shop").press("Enter")
    expect(page.get_by_role("menuitem", name="Edit")).to_be_focused()
    page.keyboard.press("Enter")
    name = page.get_by_role("dialog").get_by_label("Name")
    name.fill("nginx-app-stack")
    name.press("Enter")
    expect(page.get_by_role("heading", name="nginx-app-stack", exact=True)).to_be_visible()


def test_stack_shows_links_and_compose_files(page: Page, shop: Shop) -> None:
    web, cache = shop.add_service("web", ports=[f"{PORT}:80"]), shop.add_service("cache", "redis:3.2")
    shop.act(web, "addservicelink", {"serviceLink": {"serviceId": cache, "name": "sessions"}})
    page.goto(shop.page_of(tab="graph"))
    graph = page.get_by_role("region", name="Services and their links")
    expect(graph.get_by_role("link", name="web")).to_contain_text(f"{PORT}:80")
    expect(graph.get_by_text("sessions")).to_be_visible()
    page.get_by_role("tab", name="Compose").click()
    expect(page.get_by_role("region", name="docker-compose.yml")).to_contain_text("- cache:sessions")
    with page.expect_download() as download:
        page.get_by_role("link", name="Download both").click()
    assert download.value.suggested_filename.endswith(".zip")


def test_link_without_a_name_goes_alone(page: Page, shop: Shop) -> None:
    web, db = shop.add_service("web"), shop.add_service("db")
    shop.act(web, "setservicelinks", {"serviceLinks": [{"serviceId": db}, {"serviceId": db, "name": "mysql"}]})
    page.goto(shop.page_of(web, "links"))
    links = page.get_by_role("row").filter(has=page.get_by_role("link", name="db", exact=True))
    links.filter(has_not_text="mysql").get_by_role("button").click()
    expect(links).to_have_count(1)
    expect(links).to_contain_text("mysql")


@pytest.mark.tier(2)
def test_service_is_deleted_with_its_containers(page: Page, shop: Shop) -> None:
    service = shop.add_service("web", scale=2)
    page.goto(shop.page_of(service))
    expect(rows_of(page)).to_have_count(2)
    log = page.context.new_page()
    log.goto(address_of(shop.nodes[0], f"/env/1a5/infra/container-log?serviceId={service}"))
    expect(log.get_by_role("heading")).to_have_text("web")
    page.get_by_role("button", name="More: web").click()
    page.get_by_role("menuitem", name="Delete").click()
    expect(page.get_by_role("dialog")).to_contain_text("shop_web_1, shop_web_2")
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(page.get_by_text("No services yet")).to_be_visible()
    expect(log.locator(".page-head")).to_have_text("webremoved")


def test_service_is_found_scaled_and_finished_by_keyboard(page: Page, shop: Shop) -> None:
    service = shop.add_service("typed")
    page.goto(shop.page_of())
    expect(page.get_by_role("heading", name="shop")).to_be_visible()
    page.keyboard.press("Control+k")
    expect(page.get_by_role("combobox", name="Go to")).to_be_focused()
    page.keyboard.type("shop/typed")
    expect(page.get_by_role("option", selected=True)).to_contain_text("shop/typed")
    page.keyboard.press("Enter")
    more = page.get_by_role("button", name="One more container")
    expect(page.get_by_role("heading", name="typed", exact=True)).to_be_visible()
    expect(page.get_by_text("1/1 running")).to_be_visible()
    tab_to(more)
    for scale in (2, 3):
        expect(more).to_be_enabled()
        page.keyboard.press("Enter")
        expect(page.get_by_text(f"{scale}/{scale} running")).to_be_visible()
    shop.upgrade(service, "nginx:1.9")
    tab_to(page.get_by_role("button", name="Finish"))
    page.keyboard.press("Enter")
    expect(page.get_by_role("button", name="Roll back")).to_have_count(0)
    page.keyboard.type("gh")
    expect(page.get_by_role("heading", name="Hosts")).to_be_visible()


def tab_to(target: Locator) -> None:
    expect(target).to_be_enabled()
    # To look for it by its role after each key takes longer than all the rest.
    element = target.element_handle()
    for _ in range(80):
        if element.evaluate("(element) => element === document.activeElement"):
            return
        target.page.keyboard.press("Tab")
    pytest.fail(f"the Tab key does not lead to {target}")


def test_back_forward_and_reload_keep_tab_and_filter(page: Page, shop: Shop) -> None:
    service = shop.add_service("kept", scale=2, ports=[f"{PORT + 1}:80"])
    page.goto(shop.page_of(service))
    endpoint = f"http://{shop.nodes[0].address}:{PORT + 1}"
    expect(page.locator(f"a[href^='{endpoint}']").first).to_be_visible()
    page.get_by_role("tab", name="Configuration").click()
    page.keyboard.type("gc")
    expect(page.get_by_role("heading", name="Containers", level=1)).to_be_visible()
    page.get_by_label("Filter: Containers").press_sequentially("kept_2")
    page.go_back()
    expect(page.get_by_role("tab", selected=True)).to_contain_text("Configuration")
    for step in (page.go_forward, page.reload):
        step()
        expect(page.get_by_label("Filter: Containers")).to_have_value("kept_2")
        expect(page.get_by_role("table")).to_have_attribute("aria-rowcount", "2")


def test_service_with_a_privileged_sidekick_is_marked_wherever_it_is_listed(page: Page, shop: Shop) -> None:
    shop.add_service("web")
    launch = {"imageUuid": "docker:agent"}
    sidekicks = [{"name": "probe", "pidMode": "host", **launch}]
    wish = {"name": "monitor", "environmentId": shop.id, "launchConfig": launch, "secondaryLaunchConfigs": sidekicks}
    service = shop.make("services", wish)["id"]
    for path in ("", f"/{shop.id}", f"/{shop.id}/services/{service}"):
        page.goto(address_of(shop.nodes[0], f"/env/1a5/apps/stacks{path}"))
        mark = page.get_by_text("host access")
        expect(mark).to_have_attribute("title", re.compile("pidMode host$"))
        expect(mark.locator("..")).to_contain_text("monitor")
