"""A browser's cluster that looks large: a few real rows, each answered many times, and changes of them at any rate.

The pages, their scripts and all other answers are those of a running host.  `tests/ui` uses it as well.
"""

import json
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from playwright.sync_api import Page, Route, WebSocketRoute

from scripts.lightlib.cluster import LightNode, eventually

PROJECT = "/v1/projects/1a5"
MIXED = 7919
"""A prime, so that names are in another order than ids, and each is there once."""
STATES = ("running", "running", "running", "running", "running", "stopped", "starting")


@dataclass(frozen=True, slots=True)
class Many:
    """How many rows the lists have."""

    containers: int = 10_000
    services: int = 1000
    stacks: int = 300
    hosts: int = 1000


class ManyRows:
    """Lists made of a host's own rows, served to one page."""

    def __init__(self, node: LightNode, many: Many) -> None:
        self._rows = {name: list(rows) for name, rows in _lists(node, many)}
        self._sockets: list[WebSocketRoute] = []
        self._index = 10**9

    def serve(self, page: Page) -> None:
        """Answer this page's lists and its subscription from here on."""
        for name, rows in self._rows.items():
            body = json.dumps({"type": "collection", "data": rows})
            page.route(f"**{PROJECT}/{name}?limit=-1*", _answer(body))
        page.route_web_socket("**/subscribe?*", self._open)

    def first(self, name: str) -> dict[str, Any]:
        """Return the first row of a list."""
        return self._rows[name][0]

    def _open(self, socket: WebSocketRoute) -> None:
        self._sockets.append(socket)
        self.ping()

    def ping(self) -> None:
        """Say that this host is there; a page that hears nothing for 12 s takes it for lost."""
        said = json.dumps({"name": "ping", "time": int(time.time() * 1000), "leader": "1h1", "staleSince": None})
        self._sockets[-1].send(said)

    def change(self, number: int, **fields: Any) -> None:
        """Tell of a change of one container."""
        self._index += 1
        row = {**self._rows["containers"][number], **fields}
        frame = {"name": "resource.change", "resourceType": "container", "resourceId": row["id"], "index": self._index}
        self._sockets[-1].send(json.dumps({**frame, "data": {"resource": row}}))


def memory_of(page: Page) -> float:
    """Return the megabytes of a page's objects, without garbage."""
    session = page.context.new_cdp_session(page)
    session.send("HeapProfiler.collectGarbage")
    return float(session.send("Runtime.getHeapUsage")["usedSize"]) / 1e6


def _answer(body: str) -> Any:
    def answer(route: Route) -> None:
        route.fulfill(body=body, content_type="application/json", headers={"X-Corral-Index": "1"})

    return answer


def _lists(node: LightNode, many: Many) -> Iterator[tuple[str, Iterator[dict[str, Any]]]]:
    """Yield the name and the rows of each list; what belongs together in the cluster does so in them, too."""
    service, container = _sample(node)
    stack = node.ask("GET", f"{PROJECT}/environments/{service['environmentId']}").body
    host = node.ask("GET", f"{PROJECT}/hosts/{container['hostId']}").body
    yield "hosts", ({**host, "id": f"1h{n + 1}", "name": f"host-{n + 1}"} for n in range(many.hosts))
    yield "environments", ({**stack, "id": f"1e{n + 1}", "name": f"stack-{n + 1}"} for n in range(many.stacks))
    yield (
        "services",
        (
            {**service, "id": f"1s{n + 1}", "name": f"service-{n + 1}", "environmentId": f"1e{n % many.stacks + 1}"}
            for n in range(many.services)
        ),
    )
    yield "containers", (_container(container, n, many) for n in range(many.containers))


def _container(sample: dict[str, Any], number: int, many: Many) -> dict[str, Any]:
    service = number * many.services // many.containers
    return {
        **sample,
        "id": f"1i{number + 1}",
        "name": f"container-{number * MIXED % many.containers + 1}",
        "state": STATES[number % len(STATES)],
        "serviceId": f"1s{service + 1}",
        "environmentId": f"1e{service % many.stacks + 1}",
        "hostId": f"1h{number % many.hosts + 1}",
        "primaryIpAddress": f"10.{42 + number // 62500}.{number // 250 % 250}.{number % 250 + 2}",
    }


def _sample(node: LightNode) -> tuple[dict[str, Any], dict[str, Any]]:
    """Have the host run one container; return its service, and the container as the pages list it."""
    stack = node.ask("POST", f"{PROJECT}/environments", {"name": f"sample-{time.time_ns()}"}).body["id"]
    launch = {"imageUuid": "docker:registry.example.com/shop/nginx:1.8-alpine"}
    wish = {"name": "sample", "environmentId": stack, "startOnCreate": True, "launchConfig": launch}
    made = node.ask("POST", f"{PROJECT}/services", wish).body["id"]
    fields = "accountId,createIndex,exitReason,healthState,hostId,hostPrivileges,imageUuid,movesToHostId,ports"
    fields += ",condition,exitCode"
    listed = f"{PROJECT}/containers?serviceId={made}&state=running&fields={fields},transitioning,transitioningMessage"
    container = eventually(lambda: next(iter(node.ask("GET", listed).body["data"]), None), "a container runs")
    return node.ask("GET", f"{PROJECT}/services/{made}").body, container
