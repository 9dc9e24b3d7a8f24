"""A test client for the example shop (docs/examples/shop): it places orders, and compares them with the database.

Each order is sent once, on a new connection, and recorded as acknowledged, failed (it certainly did not reach the
database) or unknown.  Requests come from the lab's switch, which stands for the internet.
"""

import http.client
import json
import socket
import ssl
import threading
import time
import uuid
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Literal

from scripts.benchlib import watch
from scripts.demolib.cluster import Cluster, eventually
from scripts.lablib import Lab
from scripts.lablib.applications import SHOP_IMAGES
from scripts.lablib.layout import REPO

PROJECT = "/run/shop"
"""The project's folder on a host.  Hosts of the lab do not share /run."""
DOMAIN = "shop.internal"
PRODUCTS = ("hat", "lasso", "saddle")
REQUEST_TIMEOUT = 10.0
ORDER_INTERVAL = 0.1
# One statement sees both tables at the same instant.  It reads the rows themselves, so a damaged index hides none.
READ_TABLES = """SELECT json_build_array(
    array(SELECT json_build_array(id, product, quantity) FROM orders),
    (SELECT json_object_agg(name, sold) FROM products))"""

Outcome = Literal["acknowledged", "failed", "unknown"]


@dataclass(frozen=True, slots=True)
class Order:
    """An order, as the client sends it and the database stores it."""

    id: str
    product: str
    quantity: int


@dataclass(frozen=True, slots=True)
class Attempt:
    """One request that placed an order through a host's balancer.  Times are those of `time.monotonic`."""

    order: Order
    host: str
    outcome: Outcome
    started_at: float
    ended_at: float


class NotSentError(OSError):
    """No connection was established, so the server has not seen the request."""


def copy_project(lab: Lab, host: str, *other_hosts: str) -> None:
    """Put the project's folder with a new password on one host, and the images that it needs on all of them."""
    for image in SHOP_IMAGES:
        lab.load(image, host, *other_hosts)
    lab.exec(host, ["cp", "-rT", str(REPO / "docs/examples/shop"), PROJECT])
    lab.exec(host, ["mkdir", "-pm", "700", f"{PROJECT}/secrets"])
    lab.exec(host, ["tee", f"{PROJECT}/secrets/db_password"], input=f"{uuid.uuid4().hex}\n")


def run_sql(cluster: Cluster, host: str, statement: str) -> str:
    """Run a statement in the shop's database through a host's API, and return its rows as text."""
    return cluster.node(host, "exec", "--env", "1a5", "shop/db", "psql", "-U", "shop", "-Atc", statement)


def outcome_of(status: int) -> Outcome:
    """Return what an HTTP status says about an order.  Only the balancer answers 503, when it has reached no server."""
    if status in (200, 201):
        return "acknowledged"
    return "failed" if status < 500 or status == 503 else "unknown"


def find_violations(
    attempts: Sequence[Attempt], stored: Sequence[Order], sold: Mapping[str, int]
) -> dict[str, list[str]]:
    """Compare attempts with the tables `orders` and `products`; return order ids or products by kind of violation.

    An order whose outcome is unknown, or that is not among the attempts, may be stored once or not at all.
    """
    rows, copies = set(stored), Counter(order.id for order in stored)
    ordered = Counter[str]()
    for order in stored:
        ordered[order.product] += order.quantity
    found = {
        "lost": [each.order.id for each in attempts if each.outcome == "acknowledged" and each.order not in rows],
        "duplicated": [order_id for order_id, count in copies.items() if count > 1],
        "failed but stored": [each.order.id for each in attempts if each.outcome == "failed" and copies[each.order.id]],
        "wrong sum": [product for product in sorted({*sold, *ordered}) if sold.get(product) != ordered[product]],
    }
    return {kind: names for kind, names in found.items() if names}


class ShopClient:
    """Orders over HTTPS through the balancers of some hosts, from a shop in the cluster's first environment."""

    def __init__(self, cluster: Cluster, hosts: Sequence[str]) -> None:
        self.attempts: list[Attempt] = []
        self._cluster = cluster
        self._hosts = tuple(hosts)
        self._network = Path(f"/proc/{cluster.lab.switch_space().holder}/ns/net")
        self.authority = eventually(
            lambda: cluster.node(hosts[0], "domain", "authority", "--env", "1a5") or None,
            "the environment has an authority for private names",
        )
        self._tls = ssl.create_default_context(cadata=self.authority)

    def request(self, host: str, method: str, path: str, body: str | None = None) -> tuple[int, str]:
        """Send one request through a host's balancer, and return status and body.  Raises OSError without an answer."""
        with closing(http.client.HTTPConnection(DOMAIN)) as connection:
            connection.sock = self._connect(host)
            try:
                connection.request(method, path, body)
                answer = connection.getresponse()
                return answer.status, answer.read().decode()
            except http.client.HTTPException as error:
                raise ConnectionError(f"{host}: {error!r}") from error

    def order(self, host: str) -> Attempt:
        """Place a new order through a host's balancer, and record the outcome."""
        unique, started_at = uuid.uuid4(), time.monotonic()
        order = Order(unique.hex, PRODUCTS[unique.int % len(PRODUCTS)], 1 + unique.int % 5)
        try:
            outcome = outcome_of(self.request(host, "POST", "/orders", json.dumps(asdict(order)))[0])
        except OSError as error:
            outcome = "failed" if isinstance(error, NotSentError) else "unknown"
        attempt = Attempt(order, host, outcome, started_at, time.monotonic())
        self.attempts.append(attempt)
        return attempt

    def wait_acknowledged(self, *hosts: str) -> None:
        """Place orders until each of these hosts, or else each of the client's, has acknowledged a new one."""
        for host in hosts or self._hosts:
            eventually(partial(self._takes_order, host), f"{host} acknowledges an order")

    @contextmanager
    def ordering(self, interval: float = ORDER_INTERVAL) -> Iterator[None]:
        """Keep ordering while the block runs.  Each host has its own thread, so a silent host delays no other."""
        stop = threading.Event()

        def keep_ordering(host: str) -> None:
            while not stop.wait(interval):
                self.order(host)

        with ThreadPoolExecutor(len(self._hosts)) as pool:
            results = pool.map(keep_ordering, self._hosts)
            try:
                yield
            finally:
                stop.set()
            list(results)  # Raises what a thread has raised.

    def outcomes(self) -> Counter[Outcome]:
        """Count the attempts by their outcome."""
        return Counter(attempt.outcome for attempt in self.attempts)

    def compare(self, host: str) -> dict[str, list[str]]:
        """Read the database through a host's API, and return the violations.  Orders may be under way meanwhile."""
        ended_before = list(self.attempts)
        orders, sold = json.loads(run_sql(self._cluster, host, READ_TABLES))
        return find_violations(ended_before, [Order(*row) for row in orders], sold or {})

    def _takes_order(self, host: str) -> bool:
        return self.order(host).outcome == "acknowledged"

    def _connect(self, host: str) -> ssl.SSLSocket:
        with watch.run_inside(self._network, socket.socket) as plain:
            plain.settimeout(REQUEST_TIMEOUT)
            try:
                plain.connect((self._cluster.lab.address(host), 443))
                return self._tls.wrap_socket(plain, server_hostname=DOMAIN)
            except OSError as error:
                raise NotSentError(f"{host}: {error}") from error
