"""A site that answers 5xx is a problem, and a slow reader loses no output, with real Docker and HAProxy."""

import json
from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

NGINX = "nginx:1.8-alpine"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with own_lab("slow", 2) as lab:
        cluster = Cluster(lab)
        cluster.start("h1")
        cluster.join("h2", "h1", cluster.node("h1", "token", "create", "-q").strip())
        yield cluster


def test_domain_that_answers_5xx_is_a_problem_until_its_traffic_ends(cluster: Cluster) -> None:
    statuses = {"good": 200, "bad": 500, "mute": 444}  # With 444 nginx closes the connection, and HAProxy says 502.
    cluster.node("h1", "stack", "create", "site")
    for name, status in statuses.items():
        config = f"daemon off; user root; events {{}} http {{ access_log off; server {{ return {status}; }} }}"
        script = f"echo '{config}' >/tmp/conf; exec nginx -c /tmp/conf"
        create = ("service", "create", f"site/{name}", NGINX, "--domain", f"{name}.test:80")
        cluster.node("h1", *create, "--", "sh", "-c", script)
    cluster.node("h1", "service", "create", "site/none", NGINX, "--domain", "none.test:80", "--scale", "0")
    curl = "curl -sk -o /dev/null -w '%{http_code} ' --connect-to ::h2: https://$name.test"

    def visit() -> str:
        return cluster.lab.exec("h1", ["sh", "-c", f"for name in good bad mute none; do {curl}; done; true"]).stdout

    def failing() -> set[str]:
        problems = json.loads(cluster.node("h1", "problems", "--json", check=False))
        return {name for each in problems if each["kind"] == "server-errors" for name in each["affects"]}

    eventually(lambda: visit() == "200 500 502 503 ", "the balancer answers")
    eventually(lambda: visit() and failing() == {"bad.test", "mute.test", "none.test"}, "all are listed", step=1)
    eventually(lambda: not failing(), "the problems end", timeout=90, step=2)
