"""The web pages with real Docker, restic and S3: from the first backup to the rescue of a host; the tests, in order."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib import s3
from tests.e2e.test_volume_backups import REDIS, SAVE_FIRST, SERVICE, add_keys, has_keys
from tests.labs import own_lab
from tests.ui.conftest import find_chromium, findings_of, profile, running_browser
from tests.ui.test_recovery import choose

pytestmark = pytest.mark.tier(4)

SLOW_MS = 120_000
"""For restic, and for the leader's verdict on a host."""


@pytest.fixture(scope="module")
def ledger() -> Iterator[Cluster]:
    """A database with 1,000 keys runs on h2, and h1 leads; h3 is no member."""
    with own_lab("datapages", 3) as lab:
        cluster = Cluster(lab)
        cluster.start("h1")
        cluster.join("h2", "h1", cluster.node("h1", "token", "create", "-q").strip())
        cluster.node("h1", "host", "deactivate", "h1")
        flags = ("--create-stack", "--steady", "0", "--volume", "books:/data", *SAVE_FIRST)
        cluster.node("h1", "service", "create", SERVICE, "redis:alpine", *flags, *REDIS)
        cluster.node("h1", "host", "activate", "h1")
        add_keys(cluster, "h2", 1, 1000)
        enable = ["node", "access-control", "enable", "local", "--username", "ada", "--password-stdin"]
        lab.exec("h1", enable, input="pw of the admin\n")
        yield cluster


@pytest.fixture(scope="module")
def page(ledger: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Page]:
    """A browser in the network of h3, logged in at h1."""
    script = tmp_path_factory.mktemp("browser") / "chromium"
    script.write_text(
        f'#!/bin/sh\nexec nsenter --target={ledger.lab.space("h3").holder} --net {find_chromium()} "$@"\n'
    )
    script.chmod(0o700)
    faults: list[str] = []
    with running_browser(str(script)) as browser, profile(browser, faults) as context:
        page = context.new_page()
        visit(page, ledger, "overview")
        page.get_by_label("Username", exact=True).fill("ada")
        page.get_by_label("Password").fill("pw of the admin")
        page.keyboard.press("Enter")
        expect(page.get_by_text("All is well")).to_be_visible()
        yield page
    assert not faults


def visit(page: Page, cluster: Cluster, path: str) -> None:
    page.goto(f"https://{cluster.lab.address('h1')}:8080/env/1a5/{path}")


def test_first_backup_asks_for_an_s3_repository_and_tests_its_keys(page: Page, ledger: Cluster) -> None:
    location = s3.start_server(ledger.lab)
    visit(page, ledger, "infra/volumes")
    choose(page, "books", "Back up now")
    form = page.get_by_role("dialog")
    form.get_by_label("Location").fill(location)
    form.get_by_label("Access key").fill(s3.CREDENTIALS["AWS_ACCESS_KEY_ID"])
    form.get_by_label("Secret key").fill("wrong")
    form.get_by_label("I have a copy of the password").check()
    form.get_by_role("button", name="Test and save").click()
    expect(form.get_by_role("alert")).to_contain_text("signature", timeout=SLOW_MS)
    assert not findings_of(page)
    form.get_by_label("Secret key").fill(s3.CREDENTIALS["AWS_SECRET_ACCESS_KEY"])
    form.get_by_role("button", name="Test and save").click()
    expect(form).to_contain_text(f"Its host copies it to {location}", timeout=SLOW_MS)
    form.get_by_role("button", name="Back up now").click()
    expect(page.get_by_role("row", name="Backup of books")).to_contain_text("done", timeout=SLOW_MS)
    expect(page.get_by_role("region", name="Backup settings")).to_contain_text(location)


def test_clone_gets_the_keys_of_the_backup(page: Page, ledger: Cluster) -> None:
    visit(page, ledger, "apps/stacks")
    page.get_by_role("link", name="ledger", exact=True).click()
    expect(page.get_by_role("heading", level=1)).to_have_text("ledger")
    choose(page, "ledger", "Clone")
    form = page.get_by_role("dialog")
    form.get_by_label("Name").fill("staging")
    form.get_by_label("Fill its volumes").check()
    expect(form).to_contain_text("staging_books gets the data of books as of", timeout=SLOW_MS)
    form.get_by_role("button", name="Clone").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("staging", timeout=SLOW_MS)
    expect(page.get_by_role("row", name="db")).to_contain_text("1/1")
    eventually(lambda: ledger.inside("h2", "staging_db_1", "redis-cli", "dbsize").stdout == "1000\n", "it has the keys")
    ledger.node("h1", "stack", "rm", "staging", "--yes")
    ledger.node("h1", "volume", "rm", "staging_books", "--yes")


def test_database_of_a_host_without_power_is_rescued_from_its_problem(page: Page, ledger: Cluster) -> None:
    visit(page, ledger, "overview")
    ledger.lab.kill("h2")
    button = page.get_by_role("button", name="Rescue h2")
    expect(button).to_be_visible(timeout=SLOW_MS)
    assert not findings_of(page)
    button.click()
    form = page.get_by_role("dialog")
    expect(form).to_contain_text(re.compile(r"books comes to h1 from its backup of .* ago\)"), timeout=SLOW_MS)
    form.get_by_label("Type h2 to confirm").fill("h2")
    form.get_by_role("button", name="Rescue").click()
    expect(form).to_have_count(0, timeout=SLOW_MS)
    has_keys(ledger, "h1", 1000)
    expect(page.get_by_text("All is well")).to_be_visible()
