"""Dialogs that show the cluster's dry run, and the users of secrets."""

import pytest
from playwright.sync_api import Page, expect

from scripts.lightlib.cluster import LightCluster, LightNode, eventually
from tests.ui.conftest import PROJECT, address_of, wait_state
from tests.ui.test_recovery import choose
from tests.ui.test_remedies import confirm
from tests.ui.test_services import Shop


def add_balancer(shop: Shop, target: str) -> str:
    rules = [{"sourcePort": 10080, "serviceId": target, "targetPort": 80}]
    fields = {"launchConfig": {"ports": ["10080:10080"]}, "portRules": rules, "startOnCreate": True}
    return str(shop.make("loadbalancerservices", {"name": "lb", "environmentId": shop.id, **fields})["id"])


@pytest.mark.tier(2)
def test_deleting_a_service_and_its_stack_names_what_goes_and_what_stays(page: Page, cluster: LightCluster) -> None:
    shop = Shop(cluster)
    add_balancer(shop, shop.add_service("web"))
    wait_state(cluster.nodes[0], f"services/{shop.add_service('db', 'redis', dataVolumes=['stock:/data'])}", "active")
    page.goto(shop.page_of())
    choose(page, "web", "Delete")
    expect(page.get_by_role("region", name="This goes")).to_contain_text("shop/lb :10080 → shop/web:80")
    expect(page.get_by_role("region", name="This stops working")).to_contain_text("shop/lb :10080")
    confirm(page, "Delete")
    expect(page.get_by_role("link", name="web", exact=True)).to_have_count(0)
    choose(page, "shop", "Delete")
    expect(page.get_by_role("region", name="This goes")).to_contain_text("shop_db_1")
    expect(page.get_by_role("region", name="This stays")).to_contain_text("stock (h")
    page.get_by_label("Type shop to confirm").fill("shop")
    confirm(page, "Delete")
    expect(page.get_by_text("No stacks yet")).to_be_visible()


def test_rollback_of_a_balancers_port_asks_first(page: Page, cluster: LightCluster) -> None:
    shop, node = Shop(cluster), cluster.nodes[0]
    web = shop.add_service("web")
    path = f"services/{(balancer := add_balancer(shop, web))}"
    launch = wait_state(node, path, "active")["launchConfig"] | {"ports": ["10081:10081"]}
    node.ask("PUT", f"{PROJECT}/{path}", {"portRules": [{"sourcePort": 10081, "serviceId": web, "targetPort": 80}]})
    shop.act(balancer, "upgrade", {"inServiceStrategy": {"launchConfig": launch, "intervalMillis": 100}})
    wait_state(node, path, "upgraded")
    page.goto(shop.page_of(balancer))
    page.get_by_role("button", name="Roll back").click()
    expect(page.get_by_role("region", name="This stops working")).to_contain_text("without a ruleshop/lb :10080")
    confirm(page, "Roll back")
    assert wait_state(node, path, "active")["launchConfig"]["ports"][0].startswith("10080")


def deploy_twice(node: LightNode, first: dict[str, str], second: dict[str, str]) -> str:
    """Make the stack `shop`, upgrade it once it runs, and return its id."""
    stack = node.ask("POST", f"{PROJECT}/environments", {"name": "shop", "startOnCreate": True, **first}).body["id"]
    for service in node.ask("GET", f"{PROJECT}/services?environmentId={stack}").body["data"]:
        wait_state(node, f"services/{service['id']}", "active")
    if "releaseKey" in first:
        wait_release(node, stack)
    assert node.ask("POST", f"{PROJECT}/environments/{stack}?action=upgrade", second).status == 202
    return str(stack)


def wait_release(node: LightNode, stack: str) -> None:
    path = f"{PROJECT}/environments/{stack}"
    eventually(lambda: node.ask("GET", path).body["release"]["state"] == "succeeded", "the release has succeeded")


def test_rollback_in_the_list_of_stacks_asks_first(page: Page, cluster: LightCluster) -> None:
    node, files = cluster.nodes[0], "web:\n  image: nginx\n  ports: ['{}:80']\n"
    stack = deploy_twice(node, {"dockerCompose": files.format(10080)}, {"dockerCompose": files.format(10081)})
    wait_state(node, f"environments/{stack}", "upgraded")
    page.goto(address_of(node, "/env/1a5/apps/stacks"))
    choose(page, "shop", "Roll back")
    expect(page.get_by_role("region", name="This goes")).to_contain_text("shop/web 10081")
    assert node.ask("GET", f"{PROJECT}/environments/{stack}").body["state"] == "upgraded"
    confirm(page, "Roll back")
    wait_state(node, f"environments/{stack}", "active")


@pytest.mark.tier(2)
def test_rollback_to_a_release_asks_about_data_and_names_what_it_stops(page: Page, cluster: LightCluster) -> None:
    node, files = cluster.nodes[0], "services:\n  db:\n    image: redis:{}\n    volumes: ['rows:/data']\n"
    later = files.format(8) + "  web:\n    image: nginx\n"
    stack = deploy_twice(
        node, {"releaseKey": "a", "dockerCompose": files.format(7)}, {"releaseKey": "b", "dockerCompose": later}
    )
    wait_release(node, stack)
    page.goto(address_of(node, f"/env/1a5/apps/stacks/{stack}?tab=releases"))
    page.get_by_role("button", name="Roll back…").click()
    expect(page.get_by_role("dialog").get_by_role("button", name="Roll back")).to_be_disabled()
    page.get_by_label("Roll back despite this risk").check()
    expect(page.get_by_role("region", name="This stops working")).to_contain_text("are stoppedshop/web")
    confirm(page, "Roll back")
    expect(page.get_by_text("Rollback to release 1")).to_be_visible()


def test_deactivating_an_environment_names_who_is_locked_out(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    made = node.ask("POST", "/v1/projects", {"name": "trial"}).body["id"]
    node.ask("POST", f"/v1/projects/{made}/apikeys", {"name": "pipeline"})
    page.goto(address_of(node, "/settings/env"))
    choose(page, "trial", "Deactivate")
    expect(page.get_by_role("region", name="This goes")).to_contain_text("Access by API keyspipeline")
    assert node.ask("GET", f"/v1/projects/{made}").body["state"] == "active"
    confirm(page, "Deactivate")
    expect(page.get_by_role("row", name="trial")).to_contain_text("inactive")


def test_secret_names_the_service_that_refers_to_it(page: Page, cluster: LightCluster) -> None:
    shop = Shop(cluster)
    secret = shop.make("secrets", {"name": "mail-token", "value": "eA=="})["id"]
    page.goto(address_of(cluster.nodes[0], "/env/1a5/infra/secrets"))
    row = page.get_by_role("row", name="mail-token")
    expect(row).to_contain_text("no service")
    service = shop.add_service("mail", environment={"TOKEN": "${secret:mail-token}"}, secretReferences=["mail-token"])
    expect(row.get_by_role("link", name="shop/mail")).to_be_visible()
    cluster.nodes[0].ask("DELETE", f"{PROJECT}/services/{service}")
    expect(row).to_contain_text("no service")
    cluster.nodes[0].ask("DELETE", f"{PROJECT}/secrets/{secret}")
