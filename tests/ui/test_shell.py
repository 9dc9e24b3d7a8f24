"""A shell in a container, from the browser."""

from playwright.sync_api import Dialog, Page, expect

from scripts.lightlib.cluster import LightCluster
from tests.ui.conftest import address_of

CONTAINERS = "/v1/projects/1a5/containers"


def test_shell_takes_all_keys_and_tells_how_it_ended(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    made = node.ask("POST", CONTAINERS, {"name": "box", "imageUuid": "docker:busybox"}).body
    page.goto(address_of(cluster.nodes[1], f"/env/1a5/infra/containers/{made['id']}"))
    page.get_by_role("link", name="Shell").click()
    expect(page.get_by_role("heading", name="box")).to_be_visible()
    expect(page).to_have_title("box – Shell – Corral")
    screen = page.locator(".xterm-rows")
    expect(screen).to_contain_text("$")
    below = "screen => screen.closest('.card').getBoundingClientRect().bottom - screen.getBoundingClientRect().bottom"
    assert screen.evaluate(below) > 0

    light = screen.evaluate("screen => getComputedStyle(screen).color")
    page.emulate_media(color_scheme="dark")
    expect(screen).not_to_have_css("color", light)

    page.keyboard.type("stty size\r")
    expect(screen).to_contain_text("stty size")
    before = screen.inner_text()
    page.set_viewport_size({"width": 700, "height": 600})
    page.keyboard.type("clear; sleep 9\r")
    page.keyboard.press("Control+c")
    page.keyboard.press("Control+k")
    expect(page.get_by_role("dialog")).to_have_count(0)
    page.keyboard.type("stty size\r")
    expect(screen).to_contain_text("^C")
    assert before.split("\n")[1] not in screen.inner_text().split("^C")[1]

    asked: list[str] = []

    def refuse(dialog: Dialog) -> None:
        asked.append(dialog.message)
        dialog.dismiss()

    page.on("dialog", refuse)
    page.keyboard.type(r"printf '\033]8;;http://elsewhere.test/\033\\link\033]8;;\033\\\n'" + "\r")
    screen.get_by_text("link", exact=True).click(force=True)
    assert "http://elsewhere.test/" in asked[0]
    assert len(page.context.pages) == 1

    page.keyboard.type("exit 3\r")
    expect(page.get_by_text("exit code 3")).to_be_visible()
    page.get_by_role("button", name="New shell").click()
    expect(page.get_by_text("exit code 3")).to_have_count(0)
    page.keyboard.type("echo again\r")
    expect(screen).to_contain_text("again\n")
    node.ask("DELETE", f"{CONTAINERS}/{made['id']}")


def test_container_without_a_shell_says_so(page: Page, cluster: LightCluster) -> None:
    node = cluster.nodes[0]
    made = node.ask("POST", CONTAINERS, {"name": "empty", "imageUuid": "docker:scratch"}).body
    page.goto(address_of(node, f"/env/1a5/infra/console?instanceId={made['id']}"))
    expect(page.get_by_text("There is no shell in this container")).to_be_visible()
    # The page is still there while the next one loads.
    asked: list[str] = []
    page.on("request", lambda request: asked.append(request.method))
    page.get_by_role("link", name="Hosts").click()
    expect(page.get_by_role("heading", name="Hosts")).to_be_visible()
    assert "POST" not in asked
    node.ask("DELETE", f"{CONTAINERS}/{made['id']}")
