"""The pages of hosts: what they show, and what is done with hosts by hand."""

import re
import shlex
import time
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from node.capabilities.monitoring.plan.usage_history import LENGTHS, STEPS, UsageReading, used_between
from node.capabilities.monitoring.usage_ring import UsageRing
from node.config import Folders
from node.installation.container import docker_run_command
from node.ports import UsageCounters
from scripts.lightlib.cluster import LightCluster, LightNode, eventually, run_node
from tests.ui.conftest import NETWORK, address_of, wait_state

HOSTS = "/env/1a5/infra/hosts"


def run_service(node: LightNode, name: str, scale: int, **fields: object) -> None:
    """Start a service in a stack of its own."""
    stack = node.ask("POST", "/v1/projects/1a5/environments", {"name": name}).body["id"]
    launch = {"imageUuid": "docker:nginx", **fields}
    wanted = {"name": "web", "environmentId": stack, "scale": scale, "startOnCreate": True, "launchConfig": launch}
    assert node.ask("POST", "/v1/projects/1a5/services", wanted).status == 201


@pytest.mark.tier(2)
def test_host_is_drained_and_taken_back_while_one_looks_on(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    run_service(node, "shop", 2)
    page.goto(address_of(node, HOSTS))
    row = page.get_by_role("row").filter(has=page.get_by_role("link", name="h2"))
    expect(row.get_by_role("img", name="1 running")).to_be_visible()
    row.get_by_role("button", name="More: h2").click()
    page.get_by_role("menuitem", name="Drain…").click()
    page.get_by_role("dialog").get_by_role("button", name="Drain").click()
    expect(row.get_by_text("drained")).to_be_visible()
    expect(row.get_by_text("no containers")).to_be_visible()
    row.get_by_role("button", name="End the drain").click()
    expect(row.get_by_text("active", exact=True)).to_be_visible()


def test_page_of_a_host_shows_what_it_uses_now(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], f"{HOSTS}/1h2"))
    expect(page.get_by_role("heading", name="h2")).to_be_visible()
    memory = page.get_by_role("figure", name="Memory")
    expect(memory.get_by_text(re.compile(r"^\d.* / \d.* GiB$"))).to_be_visible()
    expect(page.get_by_role("figure", name="Network").get_by_text(re.compile(r"received \d.*/s"))).to_be_visible()


def test_charts_of_a_host_open_full(page: Page, cluster: LightCluster) -> None:
    folder, now = cluster.nodes[1].data / "usage", int(time.time())
    for period, step in STEPS.items():
        for ago in (*range(2, 20), 25, *range(30, LENGTHS[period])):
            used = UsageReading(1000, UsageCounters(ago % 7 / 10, step * 2**20, ago * 1000), ())
            UsageRing(folder, period).write(
                (now // step - ago) * step, used_between(UsageReading(0, UsageCounters(), ()), used)
            )
    page.goto(address_of(cluster.nodes[0], f"{HOSTS}/1h2"))
    memory = page.get_by_role("figure", name="Memory")
    for label, value in (("Hour", "60 MiB"), ("Day", "300 MiB")):
        if label != "Hour":
            page.get_by_role("button", name=label).click()
        expect(memory).not_to_contain_text("measuring")
        expect(page.get_by_role("button", name=label)).to_have_attribute("aria-pressed", "true")
        memory.locator(".u-over").hover(position={"x": 40, "y": 40})
        expect(memory).to_contain_text(value)
    page.get_by_role("button", name="Live").click()
    expect(memory.get_by_text(re.compile(r"^\d.* / \d.* GiB$"))).to_be_visible()


def test_host_joins_by_the_pasted_line_and_appears(page: Page, tmp_path: Path) -> None:
    with LightCluster(tmp_path, network=NETWORK) as cluster:
        first = cluster.found()
        page.goto(address_of(first, f"{HOSTS}/add"))
        expect(page.get_by_text("The new host must know the name h1.")).to_be_visible()
        page.get_by_label("Address of the cluster").fill(first.url)
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_text(f"must reach {first.url}.")).to_contain_text("UDP 8090 and 51820")
        page.get_by_label("Name 1").fill("owner")
        page.get_by_label("Value 1").fill("the shop")
        expect(page.get_by_text("The command is valid until")).to_contain_text("as many hosts as you like")
        page.get_by_role("button", name="one host").click()
        expect(page.get_by_text("The command is valid until")).to_contain_text("for 1 host.")
        expect(page.get_by_text("sha256sum")).to_contain_text("| sudo env CATTLE_HOST_LABELS='owner=the shop' sh -s")
        contained = shlex.split(page.get_by_text("sudo docker run").inner_text())
        words = ["join", first.url, "--token", contained[-1]]
        assert contained[1:] == shlex.split(
            docker_run_command(words, Folders(), variables=["CATTLE_HOST_LABELS=owner=the shop"])
        )
        line = page.get_by_text(f"corral join {first.url}").inner_text()
        assert line.endswith(" --detach")
        assert contained[-1] in shlex.split(line)
        second = cluster.host()
        cluster.launch(second, [*shlex.split(line)[1:-1], *second.flags()])
        expect(page.get_by_text("h2 has joined")).to_be_visible()
        page.get_by_role("link", name="h2").click()
        expect(page.get_by_role("heading", name="h2")).to_be_visible()
        [row] = first.ask("GET", "/v1/hosts?name=h2").body["data"]
        assert row["labels"]["owner"] == "the shop"
        assert first.ask("GET", "/v1/registrationtokens?state=inactive").body["data"][0]["usesLeft"] == 0


def test_changes_of_one_environment_never_show_in_a_tab_of_another(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    other = node.ask("POST", "/v1/projects", {"name": "quiet"}).body["id"]
    page.goto(address_of(node, f"/env/{other}/infra/hosts"))
    expect(page.get_by_text("No hosts yet")).to_be_visible()
    page.evaluate("""() => {
        window.foreign = [];
        new MutationObserver(() => {
            const text = document.querySelector("main").innerText;
            if (/h1|h2|busy/.test(text)) window.foreign.push(text);
        }).observe(document.body, { childList: true, subtree: true, characterData: true });
    }""")
    for number in range(200):
        host = f"/v1/projects/1a5/hosts/1h{1 + number % 2}"
        assert node.ask("PUT", host, {"description": f"busy {number}"}).status == 200
    page.get_by_role("link", name="Applications").click()
    node.ask("POST", f"/v1/projects/{other}/environments", {"name": "own"})
    expect(page.get_by_role("link", name="own")).to_be_visible()
    assert page.evaluate("window.foreign") == []


def test_volume_is_listed_with_the_container_that_uses_it(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    wanted = {"name": "db", "imageUuid": "docker:redis", "dataVolumes": ["files:/data:ro"], "requestedHostId": "1h1"}
    container = node.ask("POST", "/v1/projects/1a5/containers", wanted).body["id"]
    # Volumes are read again only now and then.
    wait_state(node, f"containers/{container}", "running")
    page.goto(address_of(node, "/env/1a5/infra/volumes"))
    row = page.get_by_role("row").filter(has=page.get_by_text("files", exact=True))
    expect(row.get_by_role("link", name="db")).to_be_visible()
    expect(row).to_contain_text("/data read-only")
    row.get_by_role("link", name="h1").click()
    page.get_by_role("tab", name="Volumes").click()
    expect(row).to_be_visible()


def test_unused_volume_of_another_host_is_named_and_deleted(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    wanted = {"name": "old", "imageUuid": "docker:redis", "dataVolumes": ["left:/data"], "requestedHostId": "1h2"}
    container = node.ask("POST", "/v1/projects/1a5/containers", wanted).body["id"]
    wait_state(node, f"containers/{container}", "running")
    node.ask("DELETE", f"/v1/projects/1a5/containers/{container}")
    wait_state(node, f"containers/{container}", "removed")
    page.goto(address_of(node, "/env/1a5/infra/hosts/1h2"))
    page.get_by_role("tab", name="Volumes").click()
    row = page.get_by_role("row").filter(has_text="left")
    expect(row).to_contain_text("0 B")
    page.get_by_role("button", name="Delete unused").click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("h2:left")
    dialog.get_by_role("textbox").fill(dialog.locator("b").inner_text())
    dialog.get_by_role("button", name="Delete").click()
    expect(dialog).to_have_count(0)
    expect(row).to_have_count(0)


@pytest.mark.tier(2)
def test_deleting_a_host_names_its_data_and_waits_for_its_name(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    wanted = {"name": "pg", "imageUuid": "docker:redis", "dataVolumes": ["tables:/data"], "requestedHostId": "1h2"}
    wait_state(node, f"containers/{node.ask('POST', '/v1/projects/1a5/containers', wanted).body['id']}", "running")
    node.ask("POST", "/v1/projects/1a5/hosts/1h2/?action=deactivate")
    page.goto(address_of(node, "/env/1a5/infra/hosts/1h2"))
    page.get_by_role("button", name="More: h2").click()
    page.get_by_role("menuitem", name="Delete").click()
    expect(page.get_by_role("dialog")).to_contain_text("tables (pg)")
    expect(page.get_by_role("button", name="Delete and lose the data")).to_be_disabled()
    node.ask("POST", "/v1/projects/1a5/hosts/1h2/?action=activate")


def test_hosts_are_evened_out_after_the_moves_were_shown(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    node.ask("POST", "/v1/projects/1a5/hosts/1h2/?action=deactivate")
    run_service(node, "uneven", 4)
    page.goto(address_of(node, HOSTS))
    rows = [page.get_by_role("row").filter(has=page.get_by_role("link", name=name)) for name in ("h1", "h2")]
    expect(rows[0].get_by_role("img", name="4 running")).to_be_visible()
    rows[1].get_by_role("button", name="More: h2").click()
    page.get_by_role("menuitem", name="Activate").click()
    expect(rows[1].get_by_text("active", exact=True)).to_be_visible()
    page.get_by_role("button", name="Rebalance…").click()
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("row").filter(has_text="uneven_web_")).to_have_count(2)
    dialog.get_by_role("button", name="Move 2 containers").click()
    for row in rows:
        expect(row.get_by_role("img", name="2 running")).to_be_visible()


def test_map_shows_what_runs_where_and_on_which_port(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    run_service(node, "mapped", 1, ports=["10086:80"])
    page.goto(address_of(node, "/env/1a5/map"))
    boxes = [page.get_by_role("region", name=name, exact=True) for name in ("h1", "h2")]
    expect(boxes[0].or_(boxes[1]).get_by_role("link", name="mapped/web")).to_have_count(1)
    expect(page.get_by_role("link", name=":10086")).to_be_visible()
    page.get_by_label("Filter").fill("mapped")
    expect(boxes[0].or_(boxes[1])).to_have_count(1)
    page.get_by_role("tab", name="Links").click()
    expect(boxes[0].or_(boxes[1])).to_have_count(0)
    page.get_by_role("link", name="mapped/web").click()
    expect(page.get_by_role("heading", name="web")).to_be_visible()


def test_host_is_examined_from_its_page(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], f"{HOSTS}/1h2?tab=doctor"))
    page.get_by_role("button", name="Run checks").click()
    expect(page.get_by_role("listitem").filter(has_text="docker")).to_be_visible()
    expect(page.get_by_role("listitem").filter(has_text="h1: clock")).to_be_visible()


def test_line_is_for_the_chosen_role(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], f"{HOSTS}/add"))
    for role in ("worker", "manager"):
        page.get_by_label("Role").select_option(role)
        expect(page.get_by_text(f"It joins as a {role}")).to_be_visible()
        token = shlex.split(page.get_by_text("corral join http").inner_text())[4]
        rows = cluster.nodes[0].ask("GET", "/v1/projects/1a5/registrationtokens").body["data"]
        assert [row["role"] for row in rows if row["token"] == token] == [role]


def test_removed_host_keeps_its_name(page: Page, tmp_path: Path) -> None:
    with LightCluster(tmp_path, network=NETWORK) as cluster:
        first, second = cluster.found(), cluster.join()
        assert run_node("leave", "--yes", "--socket", str(second.run / "api.sock")).code == 0
        eventually(lambda: first.ask("GET", "/v1/hosts/1h2").body["removed"], "h2 is removed")
        task = {"id": "1vt1", "hostId": "1h2", "operation": "backup", "volumes": ["db"], "state": "active"}
        tasks = {"data": [task | {"actions": {}}]}  # These nodes run no restic.
        page.route(re.compile("/volumetasks"), lambda route: route.fulfill(json=tasks))
        page.goto(address_of(first, "/env/1a5/infra/volumes"))
        expect(page.get_by_role("row").filter(has_text="db")).to_contain_text("on h2")
