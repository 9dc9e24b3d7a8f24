"""The page of all stacks: what is there, what is added and what goes, without loading it again."""

import re
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from scripts.lightlib.cluster import LightCluster
from tests.fakes.catalogs import GitRepository
from tests.ui.conftest import address_of, findings_of, text_in, wait_state


def test_stack_made_elsewhere_appears_and_goes_without_a_reload(page: Page, cluster: LightCluster) -> None:
    first, second = cluster.nodes
    page.goto(address_of(first, "/env/1a5/apps/stacks"))
    expect(page.get_by_text("No stacks yet")).to_be_visible()
    made = second.ask("POST", "/v1/projects/1a5/environments", {"name": "shop"})
    expect(page.get_by_role("link", name="shop")).to_be_visible()
    second.ask("DELETE", f"/v1/projects/1a5/environments/{made.body['id']}")
    expect(page.get_by_role("link", name="shop")).to_have_count(0)


def test_stack_is_added_and_deleted_by_hand(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[1], "/env/1a5/apps/stacks"))
    page.get_by_role("link", name="Add stack").click()
    page.get_by_label("Name", exact=True).fill("shop")
    page.get_by_role("button", name="Create").click()
    expect(page).to_have_url(re.compile("/apps/stacks/1e"))
    page.goto(address_of(cluster.nodes[1], "/env/1a5/apps/stacks"))
    page.get_by_role("button", name="More: shop").click()
    page.get_by_role("menuitem", name="Delete").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(page.get_by_text("No stacks yet")).to_be_visible()


COMPOSE = "services:\n  web:\n    image: nginx:$TAG\n    build: .\n"


@pytest.mark.tier(2)
def test_stack_is_added_from_files_once_their_error_is_corrected(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    page.goto(address_of(node, "/env/1a5/apps/stacks/add"))
    page.get_by_label("Name").fill("files")
    text = page.get_by_label("docker-compose.yml", exact=True)
    text.fill(f"{COMPOSE}    prots: [80]\n")
    page.get_by_label("Name 1").fill("TAG")
    page.get_by_label("Value 1").fill("1.8")
    page.get_by_label("Start services").uncheck()
    page.reload()
    expect(page.get_by_role("complementary", name="What will happen")).to_contain_text("unknown key")
    page.get_by_role("button", name="Create").click()
    expect(text).to_be_focused()
    expect(text.locator(".is-wrong")).to_have_text("prots: [80]")
    chooser = page.get_by_label("Choose a file: docker-compose.yml")
    chooser.set_input_files({"name": "a.yml", "mimeType": "text/yaml", "buffer": COMPOSE.encode()})
    expect(text).not_to_contain_text("prots")
    assert text_in(text) == COMPOSE
    plan = page.get_by_role("region", name="Plan")
    expect(plan).to_contain_text(re.compile("web.*new, 1 container.*nginx:1.8.*without effect"))
    expect(page.get_by_role("alert")).to_have_count(0)
    assert not findings_of(page)
    assert not node.ask("GET", "/v1/projects/1a5/environments?name=files").body["data"]
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("region", name="Services").get_by_role("row", name="web")).to_contain_text("nginx:1.8")
    expect(page.get_by_role("button", name="Start all")).to_be_visible()
    expect(page.get_by_role("group").filter(has_text="without effect")).to_contain_text("build")
    node.ask("DELETE", f"/v1/projects/1a5/environments/{page.url.rpartition('/')[2]}")
    expect(page.get_by_text("Stack not found")).to_be_visible()


def test_stack_is_upgraded_from_its_files_with_another_variable(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    wish = {"name": "again", "dockerCompose": COMPOSE, "environment": {"TAG": "1.8"}, "startOnCreate": True}
    stack = node.ask("POST", "/v1/projects/1a5/environments", wish).body["id"]
    [web] = node.ask("GET", f"/v1/projects/1a5/environments/{stack}/services").body["data"]
    wait_state(node, f"services/{web['id']}", "active")
    page.goto(address_of(node, f"/env/1a5/apps/stacks/{stack}"))
    page.get_by_role("button", name="More: again").click()
    page.get_by_role("menuitem", name="Upgrade from files").click()
    assert text_in(page.get_by_label("docker-compose.yml", exact=True)) == COMPOSE
    page.get_by_label("Value 1").fill("1.9")
    plan = page.get_by_role("region", name="Plan")
    expect(plan.get_by_role("table", name="What changes: 1 change")).to_contain_text(re.compile("1.8.*1.9"))
    # The plan does not follow this change of a colleague, but it is not applied any more.
    link = {"serviceLink": {"serviceId": web["id"], "name": "itself"}}
    assert node.ask("POST", f"/v1/projects/1a5/services/{web['id']}?action=addservicelink", link).status < 300
    page.get_by_role("button", name="Upgrade", exact=True).click()
    expect(page.get_by_role("alert")).to_contain_text("look at the new plan")
    expect(plan.get_by_role("table", name="What changes: 2 changes")).to_contain_text("web:itself")
    page.get_by_role("button", name="Upgrade", exact=True).click()
    expect(page.get_by_role("region", name="Services").get_by_role("row", name="web")).to_contain_text("nginx:1.9")
    expect(page.get_by_role("button", name="Finish")).to_be_visible()
    node.ask("DELETE", f"/v1/projects/1a5/environments/{stack}")
    expect(page.get_by_text("Stack not found")).to_be_visible()


@pytest.mark.tier(2)
def test_upgrade_that_leaves_data_behind_names_it_and_asks(page: Page, cluster: LightCluster) -> None:
    node, text = cluster.nodes[0], "db: {image: redis, volumes: ['${DATA}:/pg']}"
    wish = {"name": "vault", "dockerCompose": text, "environment": {"DATA": "pg"}, "startOnCreate": True}
    stack = node.ask("POST", "/v1/projects/1a5/environments", wish).body["id"]
    [db] = node.ask("GET", f"/v1/projects/1a5/environments/{stack}/services").body["data"]
    wait_state(node, f"services/{db['id']}", "active")
    page.goto(address_of(node, f"/env/1a5/apps/stacks/{stack}"))
    page.get_by_role("button", name="More: vault").click()
    page.get_by_role("menuitem", name="Upgrade from files").click()
    page.get_by_label("Value 1").fill("gp")
    expect(page.get_by_text("db would start without its data in pg")).to_be_visible()
    page.get_by_label("Start the new containers without this data").check()
    expect(page.get_by_role("region", name="Plan")).to_contain_text("gp:/pg")
    page.get_by_role("button", name="Upgrade", exact=True).click()
    expect(page.get_by_role("region", name="Services", exact=True)).to_be_visible()
    [db] = node.ask("GET", f"/v1/projects/1a5/environments/{stack}/services").body["data"]
    assert db["launchConfig"]["dataVolumes"] == ["gp:/pg"]


def test_upgrade_that_has_changed_no_service_can_be_finished(page: Page, cluster: LightCluster) -> None:
    node, stacks = cluster.nodes[0], "/v1/projects/1a5/environments"
    files = {"dockerCompose": COMPOSE, "environment": {"TAG": "1.8"}}
    stack = node.ask("POST", stacks, {"name": "same", **files}).body["id"]
    wait_state(node, f"environments/{stack}", "active")
    node.ask("POST", f"{stacks}/{stack}?action=upgrade", files)
    wait_state(node, f"environments/{stack}", "upgraded")
    page.goto(address_of(node, f"/env/1a5/apps/stacks/{stack}"))
    page.get_by_role("button", name="Finish").click()
    wait_state(node, f"environments/{stack}", "active")


def test_environment_leads_to_its_first_host_and_says_when_it_is_deleted(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    made = node.ask("POST", "/v1/projects", {"name": "test"}).body
    page.goto(address_of(node, f"/env/{made['id']}"))
    page.get_by_role("link", name="Add a host").click()
    expect(page.get_by_text("Run this command on the new host")).to_be_visible()
    node.ask("DELETE", f"/v1/projects/{made['id']}")
    expect(page.get_by_role("heading", name="This environment cannot be opened")).to_be_visible()
    expect(page.get_by_text("has not answered")).to_have_count(0)
    page.get_by_role("link", name="Go to another one").click()
    expect(page).to_have_url(re.compile("/env/1a5/overview"))
    expect(page.get_by_role("link", name="Add service")).to_be_visible()


def test_several_stacks_are_deleted_at_once(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    for name in ("one", "two", "three"):
        node.ask("POST", "/v1/projects/1a5/environments", {"name": name})
    page.goto(address_of(node, "/env/1a5/apps/stacks"))
    for name in ("one", "three"):
        page.get_by_role("checkbox", name=f"Select {name}").check()
    page.get_by_role("toolbar", name="2 stacks selected").get_by_role("button", name="Delete").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(page.get_by_role("checkbox")).to_have_count(1)
    expect(page.get_by_role("link", name="two")).to_be_visible()


def test_webhook_is_shown_once_and_works_until_it_is_revoked(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    stack = node.ask("POST", "/v1/projects/1a5/environments", {"name": "shop"}).body["id"]
    wait_state(node, f"environments/{stack}", "active")
    page.goto(address_of(node, f"/env/1a5/apps/stacks/{stack}?tab=webhooks"))
    page.get_by_role("button", name="Add webhook").click()
    page.get_by_role("dialog").get_by_label("Name").fill("ci")
    page.get_by_role("button", name="Create").click()
    path = "/v1-webhooks" + page.locator(".copyable pre").inner_text().partition("/v1-webhooks")[2]
    assert node.ask("POST", path).status == 202
    page.reload()
    page.get_by_role("button", name="More: ci").click()
    assert path not in page.content()
    page.get_by_role("menuitem", name="Revoke").click()
    page.get_by_role("dialog").get_by_role("button", name="Revoke").click()
    expect(page.get_by_text("No webhooks yet")).to_be_visible()
    assert node.ask("POST", path).status == 404


def test_stack_is_isolated_and_opened_again(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    stack = node.ask("POST", "/v1/projects/1a5/environments", {"name": "walled"}).body["id"]
    page.goto(address_of(node, f"/env/1a5/apps/stacks/{stack}"))
    for verb, is_isolated in (("Isolate", True), ("End isolation", False)):
        page.get_by_role("button", name="More: walled").click()
        page.get_by_role("menuitem", name=verb).click()
        page.get_by_role("dialog").get_by_role("button", name=verb).click()
        expect(page.get_by_text("isolated", exact=True)).to_be_visible(visible=is_isolated)
        assert node.ask("GET", f"/v1/projects/1a5/environments/{stack}").body["isolated"] is is_isolated
    node.ask("DELETE", f"/v1/projects/1a5/environments/{stack}")


def test_stack_is_added_from_git_and_shows_its_deployments(page: Page, cluster: LightCluster, tmp_path: Path) -> None:
    repository = GitRepository(tmp_path)
    repository.commit({"compose.yaml": "services: {web: {image: 'nginx:$TAG'}}"})
    with repository.daemon() as url:
        page.goto(address_of(cluster.nodes[1], "/env/1a5/apps/stacks/add"))
        page.get_by_label("Name", exact=True).fill("followed")
        page.get_by_label("Git repository").fill(url)
        page.get_by_label("Domain").fill("followed.internal")
        page.get_by_label("Name 1").fill("TAG")
        page.get_by_label("Value 1").fill("1.8")
        page.get_by_role("button", name="Create").click()
        deployments = page.get_by_role("region", name="Deployments from git")
        expect(deployments.get_by_role("log")).to_contain_text("Creating service web")
        expect(deployments).to_contain_text("Succeeded")
        expect(page.get_by_role("region", name="Services").get_by_role("row", name="web")).to_contain_text("nginx:1.8")
        expect(page.get_by_role("link", name="followed.internal")).to_be_visible()
        repository.commit({"compose.yaml": "services: {web: {imgae: nginx}}"})
        page.get_by_role("button", name="Deploy now").click()
        expect(deployments.get_by_role("log")).to_contain_text("unknown key")
        assert not findings_of(page)
    expect(page.get_by_role("button", name="Stop following")).to_be_visible()  # Its problem offers that, too.
    deployments.get_by_role("button", name="More: Git repository").click()
    page.get_by_role("menuitem", name="Stop following").click()
    page.get_by_role("dialog").get_by_role("button", name="Stop following").click()
    expect(deployments).to_have_count(0)
    expect(page.get_by_text("the redeploy of followed has failed")).to_have_count(0)
