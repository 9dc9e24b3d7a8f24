"""The editor of files; and that pages promise, count and ask rightly."""

import re

import pytest
from playwright.sync_api import Page, expect

from scripts.lightlib.cluster import LightCluster, eventually, run_node
from tests.ui.conftest import PROJECT, address_of, findings_of, text_in, wait_state
from tests.ui.test_services import Shop, rows_of


def test_editor_shows_an_error_at_its_line_and_lets_the_keyboard_go(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/stacks/add"))
    page.get_by_label("Name").fill("typed")
    text = page.get_by_role("textbox", name="docker-compose.yml")
    text.focus()
    # Lines are indented by themselves, and `g h`, `/` and `?` are no shortcuts here.
    page.keyboard.type("web:\n  image: ghost/ghost # ?\nprots: [80]")
    assert text_in(text) == "web:\n  image: ghost/ghost # ?\n  prots: [80]"
    expect(text.locator(".is-wrong")).to_have_text("  prots: [80]")
    expect(text).to_have_accessible_description(re.compile("Line 3: .*unknown key"))
    expect(page.locator(".cm-lineNumbers").first).to_contain_text("123")
    for scheme in ("light", "dark"):
        page.emulate_media(color_scheme=scheme)
        assert not findings_of(page)
    page.keyboard.press("Shift+Home")
    page.keyboard.type("ports: [80]")
    expect(page.get_by_role("region", name="Plan")).to_contain_text("ghost")
    expect(text).not_to_contain_text("unknown key")
    page.keyboard.press("Tab")
    expect(page.get_by_label("Choose a file: docker-compose.yml")).to_be_focused()
    page.get_by_role("button", name="Start over").click()
    expect(text).to_have_text("")


def test_objects_of_kubernetes_have_the_editor_too(page: Page, cluster: LightCluster) -> None:
    made = cluster.nodes[0].ask("POST", "/v1/projects", {"name": "other", "kubernetes": True}).body
    page.goto(address_of(cluster.nodes[0], f"/env/{made['id']}/kubernetes/apply"))
    text = page.get_by_role("textbox", name="objects.yml")
    text.fill("a: 1\nb: c: d\n")
    page.get_by_role("button", name="Check").click()
    expect(text.locator(".is-wrong")).to_have_text("b: c: d")
    expect(text).to_be_focused()


def test_preview_promises_no_port_that_cannot_be(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/add-service"))
    page.get_by_label("Image").fill("nginx")
    page.get_by_label("Container port 1").fill("80")
    preview = page.get_by_role("complementary", name="What will happen")
    page.get_by_label("Host port 1").fill("9999")
    expect(preview).to_contain_text("Port 9999 opens")
    page.get_by_label("Host port 1").fill("99999")
    expect(preview).not_to_contain_text("opens")
    expect(preview).to_contain_text("99999 is not a port")
    expect(page.get_by_role("button", name="Create")).to_be_disabled()


def test_refused_command_leaves_no_stack_either(cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    ran = run_node("service", "create", "--url", node.url, "typo/web", "nginx", "--create-stack", "--scale", "999999")
    assert ran.code == 1, ran.err
    eventually(lambda: not node.ask("GET", f"{PROJECT}/environments?removed_null=true").body["data"], "no stack stays")


def test_scale_0_asks(page: Page, cluster: LightCluster) -> None:
    shop = Shop(cluster)
    service = shop.add_service("web", scale=2)
    page.goto(shop.page_of(service))
    scale, question = page.get_by_role("textbox", name="Scale"), page.get_by_role("dialog", name="Scale web to 0?")
    for answer, left in (("Cancel", 2), ("Scale to 0", 0)):
        scale.fill("0")
        scale.press("Enter")
        question.get_by_role("button", name=answer).click()
        expect(scale).to_have_value(str(left))
        assert wait_state(cluster.nodes[0], f"services/{service}", "active")["scale"] == left


def test_graph_shows_what_waits_for_what(page: Page, cluster: LightCluster) -> None:
    files = "services: {web: {image: nginx, depends_on: [db]}, db: {image: mysql}}"
    stack = cluster.nodes[0].ask("POST", f"{PROJECT}/environments", {"name": "blog", "dockerCompose": files}).body
    page.goto(address_of(cluster.nodes[0], f"/env/1a5/apps/stacks/{stack['id']}?tab=graph"))
    graph = page.get_by_role("region", name="Services and their links")
    expect(graph.get_by_text("depends on")).to_be_visible()
    expect(graph.get_by_role("link")).to_have_count(2)


def test_version_that_never_ran_is_marked(page: Page, cluster: LightCluster) -> None:
    shop = Shop(cluster)
    service = shop.add_service("web")
    page.goto(shop.page_of(service, "versions"))
    shop.upgrade(service, "nginx:1.9")
    page.get_by_role("button", name="Finish").click()
    nowhere = {"imageUuid": "docker:nginx:2", "labels": {"io.rancher.scheduler.affinity:host_label": "gpu=yes"}}
    shop.act(service, "upgrade", {"inServiceStrategy": {"launchConfig": nowhere}})
    assert cluster.nodes[0].ask("POST", f"{PROJECT}/services/{service}?action=cancelupgrade").status < 300
    page.get_by_role("button", name="Roll back").click()
    expect(rows_of(page, "Versions")).to_have_count(3)
    expect(rows_of(page, "Versions").filter(has_text="never ran")).to_contain_text("nginx:2")


def test_kept_containers_are_known_after_their_stack_is_renamed(page: Page, cluster: LightCluster) -> None:
    shop = Shop(cluster)
    service = shop.add_service("web", scale=2)
    wait_state(cluster.nodes[0], f"services/{service}", "active")
    cluster.nodes[0].ask("PUT", f"{PROJECT}/environments/{shop.id}", {"name": "store"})
    shop.upgrade(service, "nginx:1.9")
    page.goto(shop.page_of(service))
    expect(rows_of(page).filter(has_text="kept").filter(has_text="shop_web")).to_have_count(2)


def test_key_for_metrics_is_offered_and_marked(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/api"))
    page.get_by_role("button", name="Add key").click()
    page.get_by_role("dialog").get_by_label("Name").fill("prometheus")
    page.get_by_label("Metrics only").check()
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_text("curl -u")).to_contain_text("/metrics")
    expect(page.get_by_role("dialog")).not_to_contain_text("rancher-compose")
    page.get_by_label("I have saved the secret").check()
    page.get_by_role("button", name="Done").click()
    expect(page.get_by_role("row", name="prometheus")).to_contain_text("Metrics only")
    [key] = cluster.nodes[0].ask("GET", f"{PROJECT}/apikeys?name=prometheus").body["data"]
    cluster.nodes[0].ask("DELETE", f"{PROJECT}/apikeys/{key['id']}")


def test_typing_over_a_selection_breaks_no_policy(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/apps/stacks/add"))
    editor = page.locator(".cm-content").first
    for number in range(30):
        editor.fill(text := f'web:\n  image: "nginx:{number}" # a\n  ports: [80]')
    assert text_in(editor) == text


@pytest.mark.tier(2)
def test_environment_has_one_save_and_asks_before_it_is_left(page: Page, cluster: LightCluster) -> None:
    node, questions = cluster.nodes[0], []
    account = node.ask("POST", "/v1/accounts", {"name": "zoe", "kind": "user"}).body["id"]
    node.ask("POST", "/v1/passwords", {"accountId": account, "publicValue": "zoe", "secretValue": "a good password"})
    path = f"/v1/projects/{node.ask('POST', '/v1/projects', {'name': 'team'}).body['id']}"
    page.on("dialog", lambda question: (questions.append(question.message), question.dismiss()))
    page.goto(address_of(node, path.replace("/v1/projects", "/settings/env")))
    page.get_by_label("Description").fill("ours")
    page.get_by_label("Add a member").fill("zoe")
    page.get_by_role("button", name="+ zoe").click()
    page.get_by_label("Role of zoe").select_option("owner")
    page.get_by_role("link", name="All environments").click()
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("Saved", exact=True)).to_be_visible()
    assert node.ask("GET", path).body["description"] == "ours"
    assert account in [row["externalId"] for row in node.ask("GET", f"{path}/projectmembers").body["data"]]
    page.get_by_role("link", name="All environments").click()
    expect(page.get_by_role("link", name="Add environment")).to_be_visible()
    assert questions == ["What you have typed here will be lost. Leave this page?"]


@pytest.mark.tier(2)
def test_error_is_said_once_and_without_the_name_in_the_api(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/infra/hosts/1h2"))
    page.get_by_role("button", name="More: h2").click()
    page.get_by_role("menuitem", name="Drain").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("textbox").fill("soon")
    dialog.get_by_role("button", name="Drain").click()
    expect(dialog.get_by_role("alert")).to_have_text("expected a whole number, got 'soon'")
    expect(dialog.get_by_role("textbox")).to_have_attribute("aria-invalid", "true")
    expect(dialog).not_to_contain_text("deadlineMillis")


@pytest.mark.tier(2)
def test_service_gets_secrets_and_keeps_what_the_form_does_not_show(page: Page, cluster: LightCluster) -> None:
    shop = Shop(cluster)
    for name in ("db.pass", "old"):
        cluster.nodes[0].ask("POST", f"{PROJECT}/secrets", {"name": name, "value": "c2VzYW1l"})
    old = {"environment": {"A": "1", "OLD": "${secret:old}"}, "secretReferences": ["old"]}
    service = shop.add_service("web", secrets=[{"name": "old", "target": "/old", "uid": 33}], **old)
    wait_state(cluster.nodes[0], f"services/{service}", "active")
    page.goto(f"{shop.page_of(service)}/upgrade")
    page.get_by_role("button", name="Secrets old").click()
    page.get_by_label("Path 1").fill("/etc/old")
    page.get_by_label("Secret of file 2").select_option("db.pass")
    page.get_by_label("Secret of variable 2").select_option("db.pass")
    page.get_by_role("group", name="Secrets as variables").get_by_role("button", name="Remove old").click()
    page.get_by_label("Path 2").fill("")
    expect(page.get_by_text("The secret db.pass needs a path")).to_be_visible()
    page.get_by_label("Path 2").fill("/run/db")
    assert not findings_of(page)
    page.get_by_role("button", name="Upgrade").click()
    launch = wait_state(cluster.nodes[0], f"services/{service}", "upgraded")["launchConfig"]
    files = [(each["name"], each["target"], each.get("uid", 0)) for each in launch["secrets"]]
    assert files == [("old", "/etc/old", 33), ("db.pass", "/run/db", 0)]
    assert launch["environment"] == {"A": "1", "DB_PASS": "${secret:db.pass}"}
    assert launch["secretReferences"] == ["db.pass"]
