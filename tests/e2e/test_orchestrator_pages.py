"""The pages in front of a real swarm and a real Kubernetes: a member deploys and repairs, a reader only looks."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect

from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib import Lab
from tests.fakes.catalogs import GitRepository
from tests.labs import lab_name, own_lab
from tests.ui.conftest import find_chromium, findings_of, profile, running_browser, text_in

pytestmark = pytest.mark.tier(4)

LAB = "pages"
START_MS = 300_000
STACK = """
services:
  web:
    image: nginx:1.8-alpine
    ports: [{target: 80, published: 10088, mode: host}]
    deploy: {endpoint_mode: dnsrr}
  talk:
    image: busybox
    command: sh -c 'echo $$((6 * 7)) from a task; exec pause'
    deploy: {endpoint_mode: dnsrr}
"""
BROKEN = "  broken: {image: busybox, command: /missing, deploy: {endpoint_mode: dnsrr}}\n"
TEMPLATE = {
    "config.yml": "name: Echo\nversion: '1'",
    "0/docker-compose.yml": "services: {one: {image: nginx:1.8-alpine, deploy: {replicas: $N, endpoint_mode: dnsrr}}}",
    "0/rancher-compose.yml": ".catalog: {version: '1', questions: [{variable: N, label: How many, type: int}]}",
}
OBJECTS = """apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "nginx:1.8-alpine"}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30088}]}
---
apiVersion: v1
kind: Pod
metadata: {name: greedy, namespace: shop}
spec: {containers: [{name: one, image: busybox, resources: {requests: {cpu: 999}}}]}
"""


def found(cluster: Cluster) -> None:
    """Make h1 the only host of an environment with a member and a reader."""
    cluster.start("h1")
    for login, argv in (
        ("admin", "access-control enable local --username"),
        *((each, "account create") for each in ("member", "readonly")),
    ):
        cluster.lab.exec("h1", ["node", *argv.split(), login, "--password-stdin"], input=f"pw of {login}\n")
        cluster.node("h1", "env", "add-member", "Default", login, "--role", login.replace("admin", "owner"))


@contextmanager
def logged_in(cluster: Cluster, folder: Path) -> Iterator[tuple[Page, Page]]:
    """Yield the pages of the member and of the reader, in a browser on h2."""
    script = folder / "chromium"
    script.write_text(
        f'#!/bin/sh\nexec nsenter --target={cluster.lab.space("h2").holder} --net {find_chromium()} "$@"\n'
    )
    script.chmod(0o700)
    faults: list[str] = []
    with running_browser(str(script)) as browser, profile(browser, faults) as one, profile(browser, faults) as other:
        pages = one.new_page(), other.new_page()
        for page, login in zip(pages, ("member", "readonly"), strict=True):
            page.goto(f"http://{cluster.lab.address('h1')}:8080/")
            page.get_by_label("Username", exact=True).fill(login)
            page.get_by_label("Password").fill(f"pw of {login}")
            page.keyboard.press("Enter")
            page.get_by_role("link", name=re.compile(r"^Open (Swarm|Kubernetes)$")).click()
            expect(page.get_by_text("Hosts ready: 1 of 1")).to_be_visible(timeout=START_MS)
        yield pages
    assert not faults


@pytest.fixture
def pages(orchestration: str, tmp_path: Path) -> Iterator[tuple[Page, Page]]:
    with own_lab(LAB, 2, with_kubernetes=orchestration == "kubernetes") as lab:
        cluster = Cluster(lab)
        found(cluster)
        body = {"orchestration": orchestration, "allowHostPrivileges": True}
        assert cluster.api("h1", "PUT", "/v1/projects/1a5", body).status == 200
        with logged_in(cluster, tmp_path) as both:
            yield both


def row(page: Page, text: str) -> Locator:
    return page.get_by_role("row").filter(has_text=text)


def choose(line: Locator, item: str) -> None:
    line.get_by_role("button", name="More:").click()
    line.get_by_role("menuitem", name=item).click()


def check_usable(page: Page) -> None:
    """Look at the page as it is, wide and narrow."""
    for width in (360, 1280):
        page.set_viewport_size({"width": width, "height": 800})
        assert not findings_of(page)
        assert page.evaluate("document.documentElement.scrollWidth") == width


def connect(page: Page, folder: Path, more: str = "") -> str:
    """Download the client's file, and return what the page's command prints on h2."""
    page.get_by_role("button", name="Connect").click()
    with page.expect_download() as download:
        page.get_by_role("button", name="Download").click()
    download.value.save_as(folder / download.value.suggested_filename)
    command = page.get_by_role("dialog").locator("pre").inner_text()
    check_usable(page)
    page.keyboard.press("Escape")
    return Lab(lab_name(LAB)).exec("h2", ["sh", "-c", f"cd {folder} && {command}{more}"]).stdout


def check_serves(link: Locator) -> None:
    with link.page.context.expect_page() as opened:
        link.click()
    expect(opened.value.get_by_role("heading")).to_have_text("Welcome to nginx!")
    opened.value.close()


def launch_template(page: Page, folder: Path) -> None:
    lab = Lab(lab_name(LAB))
    GitRepository(folder).commit({f"swarm-templates/echo/{name}": text for name, text in TEMPLATE.items()})
    lab.detach("h2", ["git", "daemon", "--export-all", f"--base-path={folder}"])
    url = f"git://{lab.address('h2')}/shop"
    eventually(lambda: lab.exec("h1", ["git", "ls-remote", url]), "git daemon answers")
    Cluster(lab).node("h1", "catalog", "add", "ours", url)
    page.get_by_role("link", name="Catalog").click()
    page.get_by_role("link", name="Echo").click()
    page.get_by_label("How many").fill("2")
    check_usable(page)
    page.get_by_role("button", name="Launch").click()
    expect(row(page, "echo_one")).to_contain_text("2/2")


@pytest.mark.parametrize("orchestration", ["swarm"])
def test_stack_is_deployed_repaired_scaled_and_removed(pages: tuple[Page, Page], tmp_path: Path) -> None:
    page, reader = pages
    page.get_by_role("link", name="Add stack").click()
    page.get_by_label("Name", exact=True).fill("shop")
    file = page.get_by_label("docker-compose.yml", exact=True)
    file.fill(f"{STACK}    colour: red\n")
    page.get_by_role("button", name="Deploy").click()
    expect(page.get_by_role("alert")).to_contain_text("colour")
    file.fill(STACK + BROKEN)
    page.get_by_role("button", name="Deploy").click()
    expect(row(page, "shop_broken")).to_contain_text(re.compile("0/1.*/missing"))
    expect(row(page, "shop_web")).to_contain_text("1/1")
    check_usable(page)
    row(page, "shop_talk").get_by_role("button", name="One more").click()
    expect(row(page, "shop_talk")).to_contain_text("2/2")
    check_serves(page.get_by_role("link", name="10088 → 80"))
    assert "shop_web" in connect(page, tmp_path)
    choose(row(page, "shop_talk"), "Logs")
    expect(page.get_by_role("log").get_by_text("42 from a task")).to_have_count(2)

    expect(row(reader, "shop")).to_contain_text("shop_broken")
    for tab, text in (("Nodes", "leading manager"), ("Tasks", "shop_talk.2"), ("Services", "shop_web")):
        reader.get_by_role("tab", name=tab).click()
        expect(row(reader, text)).to_be_visible()
        check_usable(reader)
    expect(reader.get_by_role("link", name="Add stack").or_(reader.get_by_label("One more"))).to_have_count(0)

    page.get_by_role("link", name="Swarm").first.click()
    choose(row(page, "shop"), "Redeploy")
    assert text_in(file) == STACK + BROKEN
    file.fill(STACK)
    page.get_by_role("button", name="Redeploy").click()
    expect(row(reader, "shop_")).to_have_count(2)
    page.get_by_role("link", name="Swarm").first.click()
    choose(row(page, "shop"), "Delete")
    page.get_by_role("button", name="Delete", exact=True).click()
    expect(page.get_by_text("No stacks yet")).to_be_visible()
    launch_template(page, tmp_path)


def apply_objects(page: Page) -> None:
    page.get_by_role("link", name="Apply YAML").click()
    file, outcomes = (
        page.get_by_label("objects.yml", exact=True),
        page.get_by_role("complementary").get_by_role("listitem"),
    )
    file.fill(f"{OBJECTS}---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: odd}}\ncolour: red\n")
    page.get_by_role("button", name="Check").click()
    expect(outcomes).to_contain_text(["will be created", *["is checked when"] * 3, "colour"])
    check_usable(page)
    file.fill(OBJECTS)
    page.get_by_role("button", name="Check").click()
    page.get_by_role("button", name="Apply").click()


@pytest.mark.parametrize("orchestration", ["kubernetes"])
def test_objects_are_applied_entered_scaled_and_deleted(pages: tuple[Page, Page], tmp_path: Path) -> None:
    page, reader = pages
    apply_objects(page)
    expect(row(page, "Deployment")).to_contain_text("1/1", timeout=START_MS)
    check_usable(page)
    page.get_by_role("tab", name="Pods").click()
    expect(row(page, "greedy")).to_contain_text("Insufficient cpu")
    check_usable(page)
    pods = page.url
    choose(row(page, "web-"), "Shell")
    expect(page.locator(".xterm-rows")).to_contain_text("#")
    shell = page.url
    page.keyboard.type("echo $((6 * 7)) from the shell >/proc/1/fd/1; exit 3\r")
    expect(page.get_by_text("exit code 3")).to_be_visible()

    reader.goto(pods)
    row(reader, "web-").get_by_role("button", name="More:").click()
    expect(reader.get_by_role("menuitem")).to_have_text(["Logs"])
    expect(reader.get_by_role("link", name="Apply YAML")).to_have_count(0)
    reader.get_by_role("menuitem", name="Logs").click()
    expect(reader.get_by_role("log")).to_contain_text("42 from the shell")
    reader.goto(shell)
    expect(reader.get_by_role("alert")).to_contain_text("your role does not allow it")

    page.goto(pods)
    for tab, text in (("Events", "FailedScheduling"), ("Services", "NodePort")):
        page.get_by_role("tab", name=tab).click()
        expect(row(page, text).first).to_be_visible()
        check_usable(page)
    check_serves(page.get_by_role("link", name="30088 → 80"))
    page.get_by_role("tab", name="Workloads").click()
    page.get_by_role("button", name="One more").click()
    expect(row(page, "Deployment")).to_contain_text("2/2")
    assert "web-" in connect(page, tmp_path, " -n shop")
    page.get_by_role("tab", name="Namespaces").click()
    choose(row(page, "shop"), "Delete")
    page.get_by_label("Type shop to confirm").fill("shop")
    page.keyboard.press("Enter")
    expect(row(page, "shop")).to_have_count(0, timeout=START_MS)
