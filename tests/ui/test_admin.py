"""Pages for administrators, and what belongs to an environment beside its containers."""

import re

import pytest
from playwright.sync_api import Page, expect

from scripts.lightlib.cluster import LightCluster
from tests.fakes.sealed import certificate
from tests.ui.conftest import address_of


def test_registry_is_added_with_a_login(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/infra/registries"))
    page.get_by_role("button", name="Add registry").click()
    form = page.get_by_role("dialog")
    form.get_by_label("Address").fill("registry.test:5000")
    form.get_by_label("Username").fill("ci")
    form.get_by_label("Password").fill("a good password")
    form.get_by_role("button", name="Add").click()
    row = page.get_by_role("row", name="registry.test:5000")
    expect(row.get_by_role("button", name="More: ci")).to_be_visible()
    row.get_by_role("button", name="More: registry.test:5000").click()
    page.get_by_role("menuitem", name="Delete").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(page.get_by_text("No registries yet")).to_be_visible()


def test_certificate_is_refused_with_the_wrong_key_and_taken_with_its_own(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/infra/certificates"))
    right, wrong = certificate("www.test"), certificate("other.test")
    page.get_by_role("button", name="Add certificate").click()
    form = page.get_by_role("dialog")
    form.get_by_label("Name").fill("shop")
    form.get_by_label("Certificate", exact=True).fill(right.cert)
    key = form.get_by_label("Private key", exact=True)
    key.fill(wrong.key)
    form.get_by_role("button", name="Add").click()
    expect(key).to_have_attribute("aria-invalid", "true")
    key.fill(right.key)
    form.get_by_role("button", name="Add").click()
    expect(page.get_by_role("row", name="shop")).to_contain_text("www.test")


def test_dns_provider_is_added_and_deleted(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/env/1a5/infra/certificates"))
    form, section = page.get_by_role("dialog"), page.get_by_role("region", name="DNS providers")
    section.get_by_role("button", name="Add DNS provider").click()
    form.get_by_label("Zone").fill("example.com")
    form.get_by_label("Token").fill("token")
    form.get_by_role("button", name="Add").click()
    expect(section).to_contain_text("example.com (cloudflare)")
    section.get_by_role("button", name="Delete").click()
    form.get_by_role("button", name="Delete").click()
    expect(section).not_to_contain_text("example.com")


@pytest.mark.tier(2)
def test_secret_is_typed_replaced_by_a_binary_file_and_deleted(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    page.goto(address_of(node, "/env/1a5/infra/secrets"))
    page.get_by_role("button", name="Add secret").click()
    form, row = page.get_by_role("dialog"), page.get_by_role("row", name="db-password")
    form.get_by_label("Name").fill("db-password")
    form.get_by_label("Value", exact=True).fill("密码")
    form.get_by_role("button", name="Add").click()
    row.get_by_role("button", name="More").click()
    [secret] = node.ask("GET", "/v1/projects/1a5/secrets?name=db-password").body["data"]
    url = f"/v1/projects/1a5/secrets/{secret['id']}/?action=compare"
    assert node.ask("POST", url, {"value": "5a+G56CB"}).body["equal"]
    page.get_by_role("menuitem", name="Edit").click()
    expect(form.get_by_label("Value", exact=True)).to_be_empty()
    form.get_by_label("Choose a file").set_input_files({"name": "key", "mimeType": "a/b", "buffer": b"\xff\0\r"})
    form.get_by_role("button", name="Save").click()
    expect(row.get_by_role("cell", name="2", exact=True)).to_be_visible()
    assert node.ask("POST", url, {"value": "/wAN"}).body["equal"]
    row.get_by_role("button", name="More").click()
    page.get_by_role("menuitem", name="Delete").click()
    form.get_by_role("button", name="Delete").click()
    expect(page.get_by_text("No secrets yet")).to_be_visible()


def test_upgrade_of_the_cluster_is_followed_and_finished(page: Page, cluster: LightCluster) -> None:
    hosts = [
        {"hostId": "1h1", "hostName": "h1", "version": "0.4.0", "status": "restarting", "message": None},
        {"hostId": "1h2", "hostName": "h2", "version": "0.4.0", "status": "manual", "message": "use `apt install`"},
    ]
    upgrade = {"version": "9.0", "state": "upgrading", "message": None, "hosts": hosts}
    shown = {**cluster.nodes[0].cluster(), "upgrade": upgrade}
    shown["actions"]["finishupgrade"] = shown["actions"]["doctor"].replace("doctor", "finishupgrade")
    page.route(re.compile(r"/v1/clusters$"), lambda route: route.fulfill(json={"type": "collection", "data": [shown]}))
    page.goto(address_of(cluster.nodes[0], "/admin/cluster"))
    section = page.get_by_role("region", name="Upgrade to 9.0").first
    expect(section.get_by_role("row", name="h1")).to_contain_text("restarting")
    expect(section).to_contain_text("h2: use apt install")
    expect(section.get_by_role("button", name="Finish upgrade")).to_have_count(0)
    upgrade["state"] = "upgraded"
    section.get_by_role("button", name="Finish upgrade").click()
    page.get_by_role("dialog").get_by_role("button", name="Finish upgrade").click()
    expect(page.get_by_role("dialog")).to_contain_text("finishupgrade is possible")  # The node knows no upgrade.


def test_setting_is_changed_and_gets_its_default_back(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/admin/settings"))
    setting = page.get_by_role("form", name="Registration URL")
    setting.get_by_role("textbox").fill("http://corral.test")
    setting.get_by_role("button", name="Save").click()
    expect(setting.get_by_text("Saved")).to_be_visible()
    sent: list[str] = []
    page.on("request", lambda request: sent.append(request.method))
    setting.get_by_role("textbox").press("Enter")  # That once erased the value.
    page.reload()
    expect(setting.get_by_role("textbox")).to_have_value("http://corral.test")
    assert "POST" not in sent
    setting.get_by_role("button", name="Use the default").click()
    expect(setting.get_by_role("textbox")).to_have_value("")


def test_refused_setting_is_named_by_its_label_and_leaving_it_asks(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/admin/settings"))
    label = "Logs of removed containers, in days"
    days, other = (page.get_by_role("textbox", name=name) for name in (label, "Registration URL"))
    days.fill("abc")
    days.press("Enter")
    expect(days).to_have_accessible_description(f"{label} is a whole number from 0 to 100000")
    other.fill("http://corral.test")
    other.fill("")
    asked: list[str] = []
    page.on("dialog", lambda dialog: (asked.append(dialog.message), dialog.dismiss()))
    page.get_by_role("link", name="Overview").first.click()
    expect(days).to_have_value("abc")
    days.fill("14")
    page.get_by_role("link", name="Overview").first.click()
    expect(days).to_have_count(0)
    assert asked == ["What you have typed here will be lost. Leave this page?"]


@pytest.mark.tier(2)
def test_audit_log_shows_who_did_what(page: Page, cluster: LightCluster) -> None:
    made = cluster.nodes[1].ask("POST", "/v1/projects/1a5/environments", {"name": "traced"}).body
    cluster.nodes[1].ask("DELETE", f"/v1/projects/1a5/environments/{made['id']}")
    page.goto(address_of(cluster.nodes[0], "/admin/audit-logs?filter=stack.create"))
    page.get_by_role("row", name="stack create traced ").get_by_role("button", name="Details").click()
    expect(page.get_by_role("dialog")).to_contain_text(f"traced {made['id']}")


def test_cluster_page_tells_who_leads_and_checks_the_hosts(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/admin/cluster"))
    expect(page.get_by_role("row", name="h1")).to_contain_text("leader")
    expect(page.get_by_role("row", name="h2")).to_contain_text("alive")
    page.get_by_role("button", name="Run checks").click()
    expect(page.get_by_text("checks passed")).to_be_visible()
    expect(page.get_by_role("listitem").filter(has_text="clock")).to_contain_text("edge")


def test_help_names_the_release_and_leads_to_the_command_line(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[1], "/env/1a5/help"))
    expect(page.get_by_role("region", name="About")).to_contain_text(re.compile(r"Corral \d\S+ on h2"))
    page.get_by_role("link", name="Get the command line").click()
    expect(page.get_by_text("pipx install")).to_contain_text(".whl")
