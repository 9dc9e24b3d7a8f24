"""Two people change one thing: a form that was open meanwhile undoes nothing of the other's change."""

import re
from typing import Any

import pytest
from playwright.sync_api import Page, Route, expect

from scripts.lightlib.cluster import LightCluster
from tests.ui.conftest import address_of
from tests.ui.test_recovery import run_service

PROJECT = "/v1/projects/1a5"
UPGRADE = re.compile("action=upgrade")


def ask(cluster: LightCluster, method: str, path: str, body: object = None) -> Any:
    answer = cluster.nodes[0].ask(method, path, body)
    assert answer.status < 300, answer.body
    return answer.body


def add_service(cluster: LightCluster, name: str) -> tuple[str, str]:
    """Return the path of a new service in the API, and the address of its page."""
    stack = ask(cluster, "POST", f"{PROJECT}/environments", {"name": name})["id"]
    wish = {"name": name, "environmentId": stack, "launchConfig": {"imageUuid": "docker:nginx:1.8"}}
    path = f"services/{ask(cluster, 'POST', f'{PROJECT}/services', wish)['id']}"
    return f"{PROJECT}/{path}", address_of(cluster.nodes[0], f"/env/1a5/apps/stacks/{stack}/{path}")


def begin_to_edit(page: Page, address: str, name: str) -> None:
    page.goto(address)
    page.get_by_role("button", name=f"More: {name}").click()
    page.get_by_role("menuitem", name="Edit").click()
    page.get_by_role("dialog").get_by_label("Description").fill("mine")


def save(page: Page) -> None:
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("dialog")).to_have_count(0)


def test_description_of_a_service_leaves_its_new_name(page: Page, cluster: LightCluster) -> None:
    path, address = add_service(cluster, "web")
    begin_to_edit(page, address, "web")
    ask(cluster, "PUT", path, {"name": "theirs"})
    save(page)
    assert {"name": "theirs", "description": "mine"}.items() <= ask(cluster, "GET", path).items()


def test_description_of_a_host_leaves_its_new_label(page: Page, cluster: LightCluster) -> None:
    begin_to_edit(page, address_of(cluster.nodes[0], "/env/1a5/infra/hosts/1h1"), "h1")
    ask(cluster, "PUT", f"{PROJECT}/hosts/1h1", {"labels": {"zone": "a"}})
    save(page)
    host = ask(cluster, "GET", f"{PROJECT}/hosts/1h1")
    assert (host["description"], host["labels"].get("zone")) == ("mine", "a")


def test_upgrade_builds_on_the_one_that_came_between(page: Page, cluster: LightCluster) -> None:
    path, address = add_service(cluster, "api")
    page.goto(f"{address}/upgrade")
    page.get_by_label("Image").fill("nginx:1.9")
    theirs = {"imageUuid": "docker:nginx:1.8.1", "environment": {"MODE": "fast"}}
    ask(cluster, "POST", f"{path}?action=upgrade", {"inServiceStrategy": {"launchConfig": theirs}})
    page.get_by_role("button", name="Keep these changes").click()
    expect(page.get_by_role("table", name="What changes: 1 change")).to_contain_text("nginx:1.8.1")
    page.get_by_role("button", name="Upgrade").click()
    expect(page).to_have_url(address)
    assert (theirs | {"imageUuid": "docker:nginx:1.9"}).items() <= ask(cluster, "GET", path)["launchConfig"].items()


@pytest.mark.tier(2)
def test_upgrade_is_refused_until_the_variable_of_another_is_seen(page: Page, cluster: LightCluster) -> None:
    path, address = add_service(cluster, "api")
    page.goto(f"{address}/upgrade")
    page.get_by_role("button", name=re.compile("^Environment( variables)?$")).click()
    page.get_by_label("Name 1").fill("MINE")

    def come_between(route: Route) -> None:
        theirs = {"imageUuid": "docker:nginx:1.8", "environment": {"THEIRS": "1"}}
        ask(cluster, "POST", f"{path}?action=upgrade", {"inServiceStrategy": {"launchConfig": theirs}})
        route.continue_()

    page.route(UPGRADE, come_between, times=1)
    with page.expect_response(UPGRADE) as refused:
        page.get_by_role("button", name="Upgrade").click()
    assert refused.value.status == 412
    expect(page.get_by_role("alert", name="Changed by somebody else")).to_contain_text("environment.THEIRS")
    expect(page.get_by_role("button", name="Upgrade")).to_be_disabled()
    page.get_by_role("button", name="Keep these changes").click()
    expect(page.get_by_role("alert")).to_have_count(0)
    page.get_by_role("button", name="Upgrade").click()
    expect(page).to_have_url(address)
    assert ask(cluster, "GET", path)["launchConfig"]["environment"] == {"THEIRS": "1", "MINE": ""}


def test_new_role_of_one_member_brings_no_removed_one_back(page: Page, cluster: LightCluster) -> None:
    ids = [ask(cluster, "POST", "/v1/accounts", {"name": name, "kind": "user"})["id"] for name in ("ann", "bob", "eve")]
    members = [{"externalId": each, "externalIdType": "rancher_id", "role": "owner"} for each in ids]
    project = ask(cluster, "POST", "/v1/projects", {"name": "test", "members": members})["id"]
    page.goto(address_of(cluster.nodes[0], f"/settings/env/{project}"))
    page.get_by_label("Role of").nth(1).select_option("readonly")
    ask(cluster, "POST", f"/v1/projects/{project}?action=setmembers", {"members": members[:2]})
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_label("Role of")).to_have_count(2)
    rows = ask(cluster, "GET", f"/v1/projects/{project}/projectmembers")["data"]
    assert {row["externalId"]: row["role"] for row in rows} == {ids[0]: "owner", ids[1]: "readonly"}


def test_edited_domains_leave_those_of_another(page: Page, cluster: LightCluster) -> None:
    path, address = add_service(cluster, "site")
    ask(cluster, "PUT", path, {"domains": ["both.test:80", "gone.test:80"]})
    begin_to_edit(page, address, "site")
    page.get_by_label("Port of the domain 1").fill("81")
    page.get_by_label("Domain 3", exact=True).fill("mine.test:80")
    page.get_by_role("button", name="Remove gone.test").click()
    ask(cluster, "PUT", path, {"domains": ["both.test:82", "gone.test:82", "theirs.test:80"]})
    save(page)
    assert ask(cluster, "GET", path)["domains"] == ["both.test:81", "theirs.test:80", "mine.test:80"]


def test_value_of_a_secret_leaves_its_new_description(page: Page, cluster: LightCluster) -> None:
    made = ask(cluster, "POST", f"{PROJECT}/secrets", {"name": "token", "description": "old", "value": "eA=="})
    path = f"{PROJECT}/secrets/{made['id']}"
    page.goto(address_of(cluster.nodes[0], "/env/1a5/infra/secrets"))
    page.get_by_role("button", name="More: token").click()
    page.get_by_role("menuitem", name="Edit").click()
    page.get_by_role("textbox", name="Value").fill("mine")
    ask(cluster, "PUT", path, {"description": "theirs"})
    save(page)
    assert {"description": "theirs", "version": made["version"] + 1}.items() <= ask(cluster, "GET", path).items()
    ask(cluster, "DELETE", path)


def test_interval_of_backups_leaves_their_new_retention(page: Page, cluster: LightCluster) -> None:
    path = f"{PROJECT}/services/{run_service(cluster.nodes[0], 'ledger')}"
    ask(cluster, "PUT", path, {"backup": {"keep": "2", "mode": "live"}})
    page.goto(address_of(cluster.nodes[0], "/env/1a5/overview"))
    page.get_by_text("1 notice").click()
    page.get_by_role("button", name="shop/db needs no backup").click()
    expect(page.get_by_label("Retention")).to_have_value("2")
    ask(cluster, "PUT", path, {"backup": {"keep": "30"}})
    save(page)
    assert ask(cluster, "GET", path)["backup"] == {"every": "never", "keep": "30"}
