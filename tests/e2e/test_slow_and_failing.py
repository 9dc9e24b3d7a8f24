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
    target = f"--noproxy '*' --resolve $name.test:443:{cluster.lab.address('h2')} https://$name.test"
    curl = f"curl -sk --http1.1 -o /dev/null -w '%{{http_code}} ' {target}"

    def visit() -> str:
        return cluster.lab.exec("h1", ["sh", "-c", f"for name in good bad mute; do {curl}; done; true"]).stdout

    def failing() -> set[str]:
        problems = json.loads(cluster.node("h1", "problems", "--json", check=False))
        return {name for each in problems if each["kind"] == "server-errors" for name in each["affects"]}

    eventually(lambda: visit() == "200 500 502 ", "the balancer answers")
    eventually(lambda: visit() and failing() == {"bad.test", "mute.test"}, "all are listed", step=1)
    eventually(lambda: not failing(), "the problems end", timeout=90, step=2)


def test_reader_that_pauses_gets_all_output_and_a_cut_stream_fails(cluster: Cluster) -> None:
    """The sizes vary, so that the output ends in each of the buffers on its way."""
    cluster.node("h1", "container", "create", "box", NGINX, "sleep", "9999", "--host", "h2")
    sizes = [100_000, *range(1_200_000, 2_800_000, 80_000), 100_000_000]
    dump = "got=$(node exec box head -c $n /dev/zero | (sleep 70; wc -c)); echo $n $got $?"
    script = f"for n in {' '.join(map(str, sizes))}; do ({dump}) & sleep 0.5; done; wait"
    lines = cluster.lab.exec("h1", ["bash", "-o", "pipefail", "-c", script], timeout=200).stdout.splitlines()
    assert set(lines) == {f"{size} {size} 0" for size in sizes}

    cut = "node exec box cat /dev/zero | (head -c 1; node docker h2 kill r-box >/dev/null 2>&1 & sleep 15; wc -c)"
    assert cluster.lab.exec("h1", ["bash", "-o", "pipefail", "-c", cut], check=False, timeout=100).returncode != 0
