"""The web pages with real Docker: from the login to a service, its shell, its secret and its domain; and a new host."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import ADMIN, SPARE, deploy
from tests.ui.conftest import find_chromium, profile, running_browser

PORT = 10087
DOMAIN = "pages.test"


@pytest.fixture
def page(team: Cluster, tmp_path: Path) -> Iterator[Page]:
    """A browser in the network of a host that is no member.  The stack `Default` is gone afterwards."""
    script = tmp_path / "chromium"
    script.write_text(f'#!/bin/sh\nexec nsenter --target={team.lab.space(SPARE).holder} --net {find_chromium()} "$@"\n')
    script.chmod(0o700)
    faults: list[str] = []
    with running_browser(str(script)) as browser, profile(browser, faults) as context:
        yield context.new_page()
    team.node("h1", "stack", "rm", "Default", "--yes", check=False)
    assert not faults


def log_in(page: Page, team: Cluster, login: str, path: str = "/") -> None:
    page.goto(f"http://{team.lab.address('h2')}:8080{path}")
    assert page.url.startswith("https://")
    page.get_by_label("Username", exact=True).fill(login)
    page.get_by_label("Password").fill(f"pw of {login}")
    page.keyboard.press("Enter")


def test_member_gets_from_the_login_to_a_shell_in_a_new_service(page: Page, team: Cluster) -> None:
    log_in(page, team, "alice")
    page.get_by_role("link", name="Add service").first.click()
    page.get_by_label("Image").fill("nginx:1.8-alpine")
    for text in ("front", "Default", "2", f"{PORT}:80"):
        page.keyboard.press("Tab")
        page.keyboard.press("ControlOrMeta+a")
        page.keyboard.type(text)
    page.get_by_role("button", name="Create").click()
    running = page.get_by_role("region", name="Containers").get_by_role("row").filter(has_text="running")
    for host in ("h1", "h2"):
        expect(running.filter(has=page.get_by_role("link", name=host, exact=True))).to_have_count(1)

    with page.context.expect_page() as opened:
        page.get_by_role("link", name=f":{PORT} ↗").first.click()
    expect(opened.value.get_by_role("heading")).to_have_text("Welcome to nginx!")
    opened.value.close()

    service = page.url
    running.filter(has=page.get_by_role("link", name="h1", exact=True)).get_by_role("button", name="More").click()
    page.get_by_role("menuitem", name="Shell").click()
    expect(page).to_have_title(re.compile(r"^Default_front_\d – Shell"))
    expect(page.locator(".xterm-rows")).to_contain_text("#")
    page.keyboard.type("echo $((6 * 7)) from the shell >/proc/1/fd/1; exit 3\r")
    expect(page.get_by_text("exit code 3")).to_be_visible()
    page.goto(f"{service}?tab=logs")
    expect(page.get_by_role("log")).to_contain_text("42 from the shell")


@pytest.fixture
def secret(team: Cluster) -> Iterator[str]:
    """The name of a secret with the value `sesame`.  Ask for it before `page`, whose stack uses it until the end."""
    team.lab.exec("h1", ["node", "secret", "create", "door.word", "-"], input="sesame")
    yield "door.word"
    team.node("h1", "secret", "rm", "door.word", "--yes")


@pytest.mark.tier(4)
def test_secret_from_the_form_is_a_file_and_a_variable_in_the_container(secret: str, page: Page, team: Cluster) -> None:
    log_in(page, team, "alice", "/env/1a5/apps/add-service")
    page.get_by_label("Image").fill("nginx:1.8-alpine")
    page.get_by_label("Name", exact=True).fill("vault")
    page.get_by_role("button", name="Secrets").click()
    page.get_by_label("Secret of file 1").select_option(secret)
    page.get_by_label("Secret of variable 1").select_option(secret)
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("region", name="Containers").get_by_role("row", name="running")).to_have_count(1)
    host = team.host_of(team.find("Default_vault_1"))
    said = team.inside(host, "Default_vault_1", "sh", "-c", f'cat /run/secrets/{secret}; echo " $DOOR_WORD"').stdout
    assert said == "sesame sesame\n"


@pytest.fixture
def without_acme(team: Cluster) -> Iterator[None]:
    """Certificates come from the environment's own authority.  The balancer for domains is gone afterwards."""
    team.node("h1", "setting", "set", "acme.directory", "off")
    yield
    team.node("h1", "stack", "rm", "corral-domains", "-q", check=False)
    team.node("h1", "setting", "set", "acme.directory", "--default")
    eventually(
        lambda: not any("corral-domains" in name for host in ("h1", "h2") for name in team.docker_names(host)),
        "port 80 is free",
    )


@pytest.mark.tier(4)
@pytest.mark.usefixtures("without_acme")
def test_domain_with_a_user_answers_401_to_others(page: Page, team: Cluster) -> None:
    def status(*options: str) -> str:
        argv = ["curl", "-sk", "-m", "3", "--noproxy", "*", "--connect-to", f"::{team.lab.address('h1')}:"]
        argv += ["-o", "/dev/null", "-w", "%{http_code}", *options, f"https://{DOMAIN}/"]
        return team.lab.exec(SPARE, argv, check=False).stdout

    deploy(team, "Default/site", "nginx:1.8-alpine")
    log_in(page, team, "alice", "/env/1a5/apps/stacks")
    page.get_by_role("link", name="site", exact=True).click()
    page.get_by_role("button", name="Add domain").click()
    page.get_by_label("Domain 1", exact=True).fill(DOMAIN)
    page.get_by_role("dialog").get_by_role("button", name="Add", exact=True).click()
    eventually(lambda: status() == "200", "HAProxy serves the domain")
    page.get_by_role("row", name=DOMAIN).get_by_role("button", name="Edit").click()
    page.get_by_label("New user").fill("bob")
    page.get_by_label("Password").fill("open:sesame")
    page.get_by_role("button", name="Save").click()
    eventually(lambda: status() == "401", "HAProxy asks for a login")
    assert (status("-u", "bob:open:sesame"), status("-u", "bob:wrong")) == ("200", "401")


@pytest.mark.tier(4)
def test_host_joins_in_the_chosen_role_by_the_line_that_the_page_shows(page: Page, team: Cluster) -> None:
    log_in(page, team, ADMIN, "/env/1a5/infra/hosts/add")
    page.get_by_label("Role").select_option("worker")
    page.get_by_label("Name 1").fill("rack")
    page.get_by_label("Value 1").fill("top left")
    program, *words, detach = shlex.split(page.get_by_text("corral join http").inner_text())
    assert (program, detach) == ("corral", "--detach")  # Lab hosts have no systemd to detach to.
    try:
        team.launch(SPARE, ["node", *words])
        expect(page.get_by_text(f"{SPARE} has joined")).to_be_visible()
        [row] = (each for each in team.rows("h1", "hosts") if each["name"] == SPARE and each["state"] == "active")
        assert (row["role"], row["labels"]["rack"]) == ("worker", "top left")
    finally:
        team.node(SPARE, "leave", "--force", "--lose-data", "--yes", check=False)
