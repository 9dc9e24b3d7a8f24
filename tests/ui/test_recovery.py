"""Backups of the state and of volumes, and moves of volumes."""

import os
import re
import subprocess
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from scripts.lightlib.cluster import LightCluster, LightNode, run_node
from tests.ui.conftest import PROJECT, address_of, wait_state

PASSPHRASE = "correct horse battery staple"


def choose(page: Page, volume: str, item: str) -> None:
    page.get_by_role("button", name=f"More: {volume}").click()
    page.get_by_role("menuitem", name=item).click()


def run_service(node: LightNode, volume: str) -> str:
    """Return the id of a service with this volume, once it runs."""
    stack = node.ask("POST", f"{PROJECT}/environments", {"name": "shop"}).body["id"]
    launch = {"imageUuid": "docker:redis", "dataVolumes": [f"{volume}:/data"]}
    wanted = {"name": "db", "environmentId": stack, "launchConfig": launch, "startOnCreate": True}
    made = node.ask("POST", f"{PROJECT}/services", wanted).body["id"]
    return str(wait_state(node, f"services/{made}", "active")["id"])


def add_snapshot(node: LightNode, folder: str, volume: str, tag: str) -> None:
    """Write a snapshot of a volume to the restic repository in `folder`."""
    tags = f"corral-volume,volume={volume},environment={node.ask('GET', PROJECT).body['uuid']},{tag}"
    restic = ["restic", "-r", folder, "--no-cache", "backup", "--stdin", "--tag", tags]
    subprocess.run(restic, input=b"x", env={**os.environ, "RESTIC_PASSWORD": PASSPHRASE}, check=True)


def test_backup_of_the_state_is_downloaded_and_its_passphrase_opens_it(
    page: Page, cluster: LightCluster, tmp_path: Path
) -> None:
    page.goto(f"{cluster.nodes[0].url}/admin/cluster")
    page.get_by_role("button", name="Create backup").click()
    form = page.get_by_role("dialog")
    form.get_by_label("Passphrase", exact=True).fill(PASSPHRASE)
    expect(form.get_by_role("button", name="Create backup")).to_be_disabled()
    form.get_by_label("Confirm passphrase").fill(PASSPHRASE)
    with page.expect_download() as download:
        form.get_by_role("button", name="Create backup").click()
    assert re.fullmatch(r"corral-.*-manual\.backup", download.value.suggested_filename)
    download.value.save_as(tmp_path / "file")
    opened = run_node(
        "backup", "inspect", str(tmp_path / "file"), "--password-stdin", "--open", stdin=f"{PASSPHRASE}\n"
    )
    assert opened.code == 0, opened.err
    expect(page.get_by_text("Last backup")).to_contain_text("by h1")


def test_plain_http_asks_for_no_passphrase_and_the_schedule_is_edited(page: Page, cluster: LightCluster) -> None:
    page.goto(address_of(cluster.nodes[0], "/admin/cluster"))
    page.get_by_role("button", name="Create backup").click()
    expect(page.get_by_role("dialog").get_by_label("Public key")).to_be_visible()
    expect(page.locator("input[type=password]")).to_have_count(0)
    page.keyboard.press("Escape")
    page.get_by_role("button", name="Schedule").click()
    setting = page.get_by_role("form", name="Interval")
    setting.get_by_role("textbox").fill("6h")
    setting.get_by_role("button", name="Save").click()
    expect(setting.get_by_text("Saved")).to_be_visible()
    assert cluster.nodes[0].ask("GET", "/v1/settings/backup.every").body["value"] == "6h"
    setting.get_by_role("button", name="Use the default").click()
    expect(setting.get_by_role("textbox")).to_have_value("24h")


def test_cluster_page_tells_of_a_failed_backup_the_ca_and_new_keys(page: Page, cluster: LightCluster) -> None:
    shown = cluster.nodes[0].cluster()
    shown["backups"] = [{"createdTS": 1, "hostName": "h2", "bytes": 0, "place": "/mnt", "problem": "the disk is full"}]
    shown["authority"]["advice"] = ["a removed host has had the key of the CA"]
    shown["keyRotation"] = {"step": "use", "waitingFor": ["h2"]}
    page.route(re.compile(r"/v1/clusters$"), lambda route: route.fulfill(json={"type": "collection", "data": [shown]}))
    page.goto(address_of(cluster.nodes[0], "/admin/cluster"))
    expect(page.get_by_text("The attempt of h2")).to_contain_text("the disk is full")
    expect(page.get_by_text("Last backup")).to_have_count(0)
    expect(page.get_by_role("region", name="CA and keys")).to_contain_text("a removed host")
    expect(page.get_by_text("step 2 of 2")).to_contain_text("Waiting for h2")
    shown["keyRotation"]["step"] = "done"
    expect(page.get_by_text("step 2 of 2")).to_have_count(0)


def test_volume_moves_after_its_plan_and_replaces_a_copy_only_by_name(page: Page, cluster: LightCluster) -> None:
    run_service(cluster.nodes[0], "wares")
    page.goto(address_of(cluster.nodes[0], "/env/1a5/infra/volumes?filter=wares"))
    choose(page, "wares", "Move to host")
    form = page.get_by_role("dialog")
    expect(form).to_contain_text("shop_db_1")
    form.get_by_role("button", name="Move").click()
    expect(page.get_by_role("row", name="Move of wares")).to_contain_text("done")
    expect(page.get_by_role("row", name="outdated copy")).to_be_visible()
    page.get_by_role("row").filter(has_text="shop/db").filter(has_not_text="copy").get_by_role("button").click()
    page.get_by_role("menuitem", name="Move to host").click()
    expect(form).to_contain_text("That host has wares already")
    expect(form.get_by_role("button", name="Move")).to_be_disabled()
    form.get_by_role("textbox").fill("wares")
    form.get_by_role("button", name="Move").click()
    expect(page.get_by_role("row", name="Move of wares").filter(has_text="done")).to_have_count(2)


@pytest.mark.tier(2)
def test_released_volume_shows_its_alias_and_is_bound_to_an_empty_host_only_with_consent(
    page: Page, cluster: LightCluster
) -> None:
    node = cluster.nodes[0]
    service = run_service(node, "ledger")
    [volume] = [each for each in node.ask("GET", f"{PROJECT}/volumes").body["data"] if each["name"] == "ledger"]
    node.ask("POST", f"{PROJECT}/volumes/{volume['id']}?action=rename", {"name": "books"})
    strategy = {"launchConfig": {"imageUuid": "docker:redis"}, "abandonData": ["books"], "intervalMillis": 100}
    node.ask("POST", f"{PROJECT}/services/{service}?action=upgrade", {"inServiceStrategy": strategy})
    wait_state(node, f"services/{service}", "upgraded")
    node.ask("POST", f"{PROJECT}/services/{service}?action=finishupgrade", {})
    wait_state(node, f"services/{service}", "active")
    page.goto(address_of(node, "/env/1a5/infra/volumes?filter=books"))
    expect(page.get_by_role("row", name="released")).to_contain_text("books in Docker: ledger")
    choose(page, "books", "Use the copy on")
    form, other = page.get_by_role("dialog"), "1h2" if volume["hostId"] == "1h1" else "1h1"
    form.get_by_role("combobox").select_option(other)
    form.get_by_role("button", name="Use this copy").click()
    expect(form).to_contain_text("would start empty")
    form.get_by_label("Start without data on this host").check()
    form.get_by_role("button", name="Use this copy").click()
    expect(form).to_have_count(0)
    rows = node.ask("GET", f"{PROJECT}/volumes?name=ledger").body["data"]
    assert [each["hostId"] for each in rows if each["binding"] == "bound"] == [other]


def test_backup_of_a_volume_is_followed_and_a_restore_asks_for_its_name(
    page: Page, cluster: LightCluster, tmp_path: Path
) -> None:
    node, folder = cluster.nodes[0], str(tmp_path / "repository")
    run_service(node, "orders")
    page.goto(address_of(node, "/env/1a5/overview"))
    page.get_by_text("1 notice").click()
    expect(page.get_by_text("All is well")).to_be_visible()
    page.get_by_role("link", name="shop/db has data, and no scheduled backup").click()
    page.get_by_role("tab", name="Backups").click()
    expect(page.get_by_role("columnheader", name="Last backup")).to_be_visible()
    choose(page, "orders", "Back up now")
    form = page.get_by_role("dialog")
    expect(form.get_by_role("button", name="Test and save")).to_be_visible()
    made = node.ask("POST", f"{PROJECT}/backuprepositories", {"location": folder, "password": PASSPHRASE}).body
    try:
        page.reload()
        choose(page, "orders", "Back up now")
        form.get_by_role("button", name="Back up now").click()
        # Volumes of a light cluster have no files.
        expect(page.get_by_role("row", name="Backup of orders")).to_contain_text("failed")
        for tag in ("mode=live", "backup=without-marker"):
            add_snapshot(node, folder, "orders", tag)
        choose(page, "orders", "Restore")
        expect(form).to_contain_text(re.compile(r"corral volume restore orders --snapshot [0-9a-f]{8} --host 1h"))
        expect(form).to_contain_text("not crash-consistent")  # The newer snapshot is torn.
        expect(form).to_contain_text("These restart: shop/db")
        expect(form.get_by_role("button", name="Restore")).to_be_disabled()
        form.get_by_role("textbox").fill("orders")
        form.get_by_role("button", name="Restore").click()
        expect(page.get_by_role("row", name="Restore of orders")).to_be_visible()
    finally:
        node.ask("DELETE", f"{PROJECT}/backuprepositories/{made['id']}")


def test_restore_names_the_volumes_that_it_leaves_out(page: Page, cluster: LightCluster, tmp_path: Path) -> None:
    node, folder = cluster.nodes[0], str(tmp_path / "repository")
    stack = node.ask("POST", f"{PROJECT}/environments", {"name": "shop"}).body["id"]
    for name, mounts in {"db": ["tables:/tables", "wal:/wal"], "archiver": ["wal:/wal"]}.items():
        launch = {"imageUuid": f"docker:{name}", "dataVolumes": mounts}
        wanted = {"name": name, "environmentId": stack, "launchConfig": launch, "startOnCreate": True}
        wait_state(node, f"services/{node.ask('POST', f'{PROJECT}/services', wanted).body['id']}", "active")
    made = node.ask("POST", f"{PROJECT}/backuprepositories", {"location": folder, "password": PASSPHRASE}).body
    try:
        add_snapshot(node, folder, "tables", "mode=live")
        page.goto(address_of(node, "/env/1a5/infra/volumes"))
        choose(page, "tables", "Restore")
        form = page.get_by_role("dialog")
        expect(form).to_contain_text("Not restored: wal.")
        form.get_by_role("textbox").fill("tables")
        form.get_by_role("button", name="Restore").click()
        expect(page.get_by_role("row", name="Restore of tables")).to_be_visible()
    finally:
        node.ask("DELETE", f"{PROJECT}/backuprepositories/{made['id']}")
