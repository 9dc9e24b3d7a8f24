"""Logins through a directory and through the browser, the second factor, and the approval of a command line."""

import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from subprocess import PIPE, STDOUT

import pytest
from playwright.sync_api import Page, expect

from node.auth import totp
from scripts.lablib import directories
from scripts.lightlib.cluster import PATIENCE, ROOT, LightCluster
from tests.fakes.oauth_servers import CLIENT, SECRET, GitHubStandIn, json_server
from tests.ui.conftest import NETWORK, address_of, findings_of
from tests.ui.test_access import LOGIN, PASSWORD, Admin, log_in, try_login


@pytest.fixture(scope="module")
def admin(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Admin]:
    with LightCluster(tmp_path_factory.mktemp("logins"), network=NETWORK) as cluster:
        yield Admin(cluster.found())


def choose(page: Page, entry: str) -> None:
    page.get_by_role("button", name="Account:").click()
    page.get_by_role("menuitem", name=entry).click()


def expect_account(page: Page, login: str) -> None:
    expect(page.get_by_role("button", name="Account:")).to_contain_text(login)


def test_directory_is_turned_on_by_a_login_and_its_group_becomes_a_member(
    page: Page, admin: Admin, tmp_path: Path
) -> None:
    with directories.slapd(tmp_path) as server:
        server.add_group("ops", ["bob"], 5001)
        server.add_person("carol")
        page.goto(address_of(admin.node, "/admin/access"))
        log_in(page)
        page.get_by_role("link", name="OpenLDAP off").click()
        page.get_by_label("Servers").fill(f"{server.address}:{server.port}")
        page.get_by_label("Search base").fill(directories.BASE)
        page.get_by_label("Service account", exact=True).fill(server.service_account)
        page.get_by_label("Password of the service account").fill(directories.SERVICE_PASSWORD)
        page.get_by_role("button", name="More settings").click()
        page.get_by_label("connectionTimeout").fill("10000")
        page.get_by_label("Your username").fill("alice")
        page.get_by_label("Your password").fill(directories.PASSWORD)
        page.get_by_role("button", name="Test and turn on").click()
        expect(page.get_by_role("alert")).to_contain_text("the step certificate has failed")
        page.get_by_label("Certificate authority").fill(str(server.settings["certificateAuthority"]))
        page.get_by_role("button", name="Test and turn on").click()
        expect_account(page, "alice")

        page.get_by_label("Who may log in").select_option("restricted")
        page.get_by_label("Allow a person or a group").fill("dev")
        page.get_by_role("button", name="+ devs (group)").click()
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_text("Saved")).to_be_visible()
        assert not findings_of(page)
        allowed = admin.ask("GET", "/v1/openldapconfigs")["data"][0]["allowedIdentities"]
        assert [who["login"] for who in allowed] == ["devs"]
        page.get_by_role("link", name="Access control").first.click()
        expect(page.get_by_role("link", name="OpenLDAP on")).to_be_visible()
        page.goto(address_of(admin.node, "/settings/env/1a5"))
        page.get_by_label("Add a member").fill("ops")
        page.get_by_role("button", name="+ ops (group)").click()
        page.get_by_role("button", name="Save", exact=True).click()
        expect(page.get_by_text("Saved")).to_be_visible()
        page.reload()
        expect(page.get_by_label("Role of ops (group)")).to_have_value("member")

        choose(page, "Log out")
        try_login(page, directories.PASSWORD, "carol")
        expect(page.get_by_role("alert")).to_contain_text("site access is restricted")
        try_login(page, directories.PASSWORD, "bob")
        expect_account(page, "bob")
        page.goto(address_of(admin.node, "/env/1a5/apps/stacks"))
        expect(page.get_by_role("link", name="Add service").first).to_be_visible()
        choose(page, "Log out")
        log_in(page)
        assert LOGIN not in server.log()
        page.goto(address_of(admin.node, "/admin/access/openldap"))
        page.get_by_role("button", name="Turn off").click()
        page.get_by_role("dialog").get_by_role("button", name="Turn off").click()
        expect(page.get_by_role("link", name="OpenLDAP off")).to_be_visible()


def test_github_is_turned_on_and_the_login_says_why_it_has_failed(page: Page, admin: Admin) -> None:
    github = GitHubStandIn()
    with json_server(github.reply) as hostname:
        page.goto(address_of(admin.node, "/admin/access/github"))
        log_in(page)
        expect(page.get_by_text(address_of(admin.node, "/v1/login/callback"))).to_be_visible()
        page.get_by_label("GitHub Enterprise Server").fill(hostname)
        page.get_by_label("Client ID").fill(CLIENT)
        page.get_by_label("Client secret").fill(SECRET)
        page.get_by_role("button", name="More settings").click()
        page.get_by_label("scheme").select_option("http://")
        page.get_by_role("button", name="Test and turn on").click()
        expect(page.get_by_text("On: people log in through GitHub")).to_be_visible()
        expect_account(page, "octocat")
        choose(page, "Log out")
        github.visitor = 2
        page.get_by_role("link", name="Log in with GitHub").click()
        expect(page.get_by_role("alert")).to_contain_text("You may not use this site")
        assert not findings_of(page)
        github.visitor = 1
        page.goto(address_of(admin.node, "/admin/accounts"))
        page.get_by_role("link", name="Log in with GitHub").click()
        expect_account(page, "octocat")
        expect(page.get_by_role("row", name="octocat")).to_contain_text("through a provider")
        choose(page, "Log out")
        page.get_by_role("button", name="Use a local account").click()
        log_in(page)
    admin.ask("POST", "/v1/githubconfigs/githubconfig?action=disable")


def test_second_factor_is_set_up_asked_for_and_reset(page: Page, admin: Admin) -> None:
    account = admin.add_user("dora")
    page.goto(address_of(admin.node))
    log_in(page, "dora")
    choose(page, "Two-factor authentication")
    page.get_by_role("button", name="Set up").click()
    expect(page.get_by_role("img", name="QR code")).to_be_visible()
    key = page.get_by_role("dialog").locator("pre").inner_text()
    assert not findings_of(page)
    step = int(time.time() * 1000) // totp.STEP_MS
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_label("Code", exact=True).fill(totp.code_at(key, step))
    page.get_by_role("button", name="Turn on").click()
    recovery = page.get_by_role("dialog", name="Recovery codes").locator("pre").inner_text().split()
    page.get_by_role("button", name="I have saved them").click()
    expect(page.get_by_text("Recovery codes left: 10")).to_be_visible()

    choose(page, "Log out")
    try_login(page, PASSWORD, "dora")
    code = page.get_by_label("Code", exact=True)
    expect(code).to_be_focused()
    code.fill("wrong")
    code.press("Enter")
    expect(page.get_by_role("alert")).to_contain_text("the code is wrong")
    code.fill(totp.code_at(key, step + 1))
    code.press("Enter")
    choose(page, "Change password")
    page.get_by_label("Current password").fill(PASSWORD)
    page.get_by_label("New password", exact=True).fill(PASSWORD * 2)
    page.get_by_label("Confirm new password").fill(PASSWORD * 2)
    code.fill(recovery[0])
    code.press("Enter")
    try_login(page, PASSWORD * 2, "dora")
    code = page.locator("dialog.login").get_by_label("Code", exact=True)  # The form behind it has such a field, too.
    code.fill(recovery[1])
    code.press("Enter")
    choose(page, "Log out")
    expect(page.get_by_role("form", name="Log in")).to_be_visible()

    admin.open(page, "/admin/accounts")
    page.get_by_role("row", name="dora").get_by_role("button").click()
    page.get_by_role("menuitem", name="Reset two-factor").click()
    page.get_by_role("button", name="Reset").click()
    expect(page.get_by_role("dialog")).to_have_count(0)
    assert not admin.ask("GET", f"/v1/secondfactors/{account}")["enabled"]


def test_command_line_is_logged_in_by_an_approval(page: Page, admin: Admin, tmp_path: Path) -> None:
    variables = {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}
    cli = [sys.executable, "-m", "node"]
    subprocess.run([*cli, "ctx", "add", "lab", "--url", admin.node.url], cwd=ROOT, env=variables, check=True)
    argv = [*cli, "login", "--browser", "--context", "lab"]
    with subprocess.Popen(argv, cwd=ROOT, env=variables, text=True, stdout=PIPE, stderr=STDOUT) as command:
        try:
            assert command.stdout is not None
            told = "".join(command.stdout.readline() for _ in range(3))
            found = re.search(r"(/cli-login\S+)\n.* code ([\w-]+)", told)
            assert found, told
            page.goto(address_of(admin.node, found[1]))
            log_in(page)
            expect(page.get_by_text(found[2], exact=True)).to_be_visible()
            assert not findings_of(page)
            assert command.poll() is None
            page.get_by_role("button", name="Approve").click()
            expect(page.get_by_text("Go back to the terminal")).to_be_visible()
            assert command.wait(PATIENCE) == 0
            assert f"as {LOGIN}" in command.stdout.read()
        finally:
            command.kill()
