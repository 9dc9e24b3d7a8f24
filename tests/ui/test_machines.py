"""Hosts in a cloud, with moto as EC2.  Its instances run nothing, so the test joins a host with their token."""

import re
from pathlib import Path

from playwright.sync_api import Page, expect

from scripts.lightlib.cluster import LightCluster, eventually
from tests.fakes.ec2 import moto_server
from tests.ui.conftest import NETWORK, PROJECT, address_of, findings_of


def destroy(page: Page, name: str) -> None:
    """Answer the question of a removal."""
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text(re.compile(r"machine at Amazon EC2 \(i-\w+\) is destroyed, with all data"))
    dialog.get_by_label("to confirm").fill(name)
    dialog.get_by_role("button", name="Destroy the machine").click()
    expect(dialog).to_have_count(0)


def test_machines_are_created_and_destroyed(page: Page, tmp_path: Path) -> None:
    with moto_server() as moto, LightCluster(tmp_path, network=NETWORK) as cluster:
        first = cluster.found()
        page.goto(address_of(first, "/env/1a5/infra/hosts/add"))
        page.get_by_role("link", name="Any other cloud").click()
        page.get_by_role("button", name="Generate user data").click()
        expect(page.get_by_text("#cloud-config")).to_be_visible()

        page.get_by_role("link", name="Amazon EC2").click()
        expect(page.get_by_text("No driver has been run against the real cloud")).to_be_visible()
        page.get_by_role("button", name="Show regions and sizes").click()
        expect(page.get_by_role("alert")).to_contain_text("needs accessKey")
        page.get_by_role("button", name="More settings").click()
        for name, value in moto.config.items():
            page.get_by_label(name).fill(value)
        page.get_by_role("button", name="Show regions and sizes").click()
        expect(page.get_by_label("Size", exact=True)).to_have_value("t3.small")
        page.get_by_label("Size", exact=True).select_option("t3.medium")
        page.get_by_label("Name", exact=True).fill("web")
        page.get_by_label("How many").fill("2")
        page.get_by_label("Open TCP ports").fill("80, 443")
        assert not findings_of(page)
        page.get_by_role("button", name="Create 2 machines").click()
        waiting = page.get_by_role("region", name="Machines without a host")
        expect(waiting.get_by_text("waiting to join", exact=True)).to_have_count(2)
        assert [each["InstanceType"] for each in moto.instances()] == ["t3.medium"] * 2

        page.get_by_role("link", name="Add host").click()
        page.get_by_role("link", name="Amazon EC2").click()
        expect(page.get_by_label("Keys")).to_contain_text("Those of web-2")
        page.get_by_role("button", name="More settings").click()
        expect(page.get_by_label("sshUser")).to_have_count(0)
        page.get_by_label("securityGroup").fill("missing")
        page.get_by_role("button", name="Show regions and sizes").click()
        page.get_by_role("button", name="Create 1 machine").click()
        expect(waiting).to_contain_text(re.compile("error.*missing"))
        waiting.get_by_role("button", name="Delete: web-2").click()
        destroy(page, "web-2")
        eventually(lambda: len(moto.instances()) == 1, "the instance is gone")

        joining = first.ask("GET", f"{PROJECT}/machines?name=web-1").body["data"][0]
        token = re.findall(r"/v1/scripts/([^/]+)/", moto.user_data(joining["externalId"]))[0]
        second = cluster.host()
        cluster.launch(second, ["join", first.url, "--token", token, *second.flags()])
        expect(waiting.get_by_text("web-1")).to_have_count(0)
        page.get_by_role("button", name="More: h2").click()
        page.get_by_role("menuitem", name="Deactivate").click()
        expect(page.get_by_text("inactive", exact=True)).to_be_visible()
        page.get_by_role("button", name="More: h2").click()
        page.get_by_role("menuitem", name="Delete…").click()
        destroy(page, "h2")
        eventually(lambda: not moto.instances(), "the host's instance is gone")
