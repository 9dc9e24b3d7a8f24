"""Takes the pictures of the web pages in docs/pictures, from a small cluster that it starts: scripts/docs --pictures.

Not run by tests: pictures differ by a few bytes each time.
"""

import os
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from playwright.sync_api import Browser, sync_playwright

from scripts.lightlib.cluster import LightCluster, LightNode, eventually

FOLDER = Path(__file__).resolve().parents[2] / "docs" / "pictures"
SIZE = (1280, 760)
STACKS: Mapping[str, Mapping[str, tuple[str, int, str]]] = {
    "nginx-app-stack": {"nginx": ("nginx:1.30-alpine", 2, "10086:80"), "memcached": ("memcached:1.6", 6, "")},
    "shop": {
        "frontend": ("example/frontend:31", 2, "80:8080"),
        "api": ("example/api:2.4.1", 4, ""),
        "postgres": ("postgres:17", 1, ""),
        "worker": ("example/worker:31", 5, ""),
        "reports": ("example/reports:7", 3, "10086:80"),
    },
    "monitoring": {"prometheus": ("prom/prometheus", 1, "9090"), "grafana": ("grafana/grafana:12.4", 1, "3000")},
}
"""Image, scale and port of each service.  The ports of `reports` are taken, so that a page can say why it waits."""
LINKS = {"frontend": ("api",), "api": ("postgres", "memcached"), "worker": ("postgres",)}
PAGES: Mapping[str, tuple[str, bool]] = {
    "overview": ("overview", False),
    "stacks": ("apps/stacks", False),
    "service": ("apps/stacks/{shop}/services/{reports}?tab=placement", False),
    "graph": ("apps/stacks/{shop}?tab=graph", False),
    "hosts": ("infra/hosts", False),
    "logs": ("infra/container-log?serviceId={api}", True),
    "add-host": ("infra/hosts/add", False),
}
"""Address of each picture, and whether it is dark."""
LOG = "; ".join(
    [
        "echo 'connected to db'",
        *(
            f"echo 'GET /orders/{1000 + 7 * number} 200 {3 + number % 5} ms'; sleep 0.0{number % 7 + 1}"
            for number in range(40)
        ),
        "sleep 3600",
    ]
)


def take_pictures() -> None:
    """Write all pictures."""
    with tempfile.TemporaryDirectory() as folder, LightCluster(Path(folder), network="127.0.9") as cluster:
        node = cluster.found()
        cluster.join()
        cluster.join()
        ids = _fill(node)
        FOLDER.mkdir(exist_ok=True)
        program = next(filter(None, map(shutil.which, ("chromium", "chromium-headless-shell", "google-chrome"))), None)
        flags = ["--no-sandbox"] if os.geteuid() == 0 else []
        with sync_playwright() as playwright:
            browser = playwright.chromium.launch(executable_path=program, args=flags)
            for name, (path, is_dark) in PAGES.items():
                _take(browser, f"{node.url}/env/1a5/{path.format(**ids)}", FOLDER / f"{name}.png", is_dark=is_dark)
            browser.close()


def _fill(node: LightNode) -> dict[str, str]:
    """Make the stacks, and return the ids of everything by name."""
    ids: dict[str, str] = {}

    def make(plural: str, wish: Mapping[str, Any]) -> str:
        return str(node.ask("POST", f"/v1/projects/1a5/{plural}", wish).body["id"])

    for stack, services in STACKS.items():
        ids[stack] = make("environments", {"name": stack})
        for name, (image, scale, port) in services.items():
            launch = {"imageUuid": f"docker:{image}", "ports": [port] if port else [], "command": ["sh", "-c", LOG]}
            wish = {"name": name, "environmentId": ids[stack], "scale": scale, "startOnCreate": True}
            ids[name] = make("services", {**wish, "launchConfig": launch})
    for name, others in LINKS.items():
        links: Sequence[Mapping[str, str]] = [{"serviceId": ids[other], "name": other} for other in others]
        node.ask("POST", f"/v1/projects/1a5/services/{ids[name]}?action=setservicelinks", {"serviceLinks": links})
    state = f"/v1/projects/1a5/services/{ids['grafana']}"
    eventually(lambda: node.ask("GET", state).body["state"] == "active" or None, "the last service runs")
    return ids


def _take(browser: Browser, url: str, target: Path, *, is_dark: bool) -> None:
    page = browser.new_page(
        viewport={"width": SIZE[0], "height": SIZE[1]}, color_scheme="dark" if is_dark else "light", locale="en-GB"
    )
    # The warning on access control is right, but not what the pictures are about.
    page.add_init_script("sessionStorage.setItem('corral.open-warning', '1')")
    page.goto(url)
    page.wait_for_load_state("networkidle")
    page.wait_for_timeout(2000)
    page.screenshot(path=target)
    page.close()
    print(target.name)
