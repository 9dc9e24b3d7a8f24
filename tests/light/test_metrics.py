"""`/metrics` and the link `usage` of running daemons, and Debian's Prometheus with the files that they serve."""

import base64
import http.client
import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote
from urllib.request import ProxyHandler, build_opener

import pytest
import yaml

from node.api.metrics.answers import FILES
from node.capabilities.monitoring.plan.usage_history import UsageReading, used_between
from node.capabilities.monitoring.usage_ring import UsageRing
from node.ports import UsageCounters
from scripts.lightlib.cluster import LightCluster, LightNode, NotSoError, eventually, free_port, run_node


def corral(node: LightNode, line: str) -> str:
    ran = run_node(*line.split(), "--socket", str(node.run / "api.sock"))
    assert ran.code == 0, ran.err
    return ran.out


def new_key(node: LightNode, flags: str) -> str:
    made = json.loads(corral(node, f"apikey create key --json {flags}"))
    return f"{made['publicValue']}:{made['secretValue']}"


def get(node: LightNode, path: str, key: str = "", *, is_bearer: bool = False) -> tuple[int, str]:
    given = f"Bearer {key}" if is_bearer else f"Basic {base64.b64encode(key.encode()).decode()}"
    connection = http.client.HTTPConnection(node.address, node.api_port, timeout=15)
    try:
        connection.request("GET", path, headers={"Authorization": given} if key else {})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    finally:
        connection.close()


def promtool(*words: str, stdin: str = "") -> None:
    ran = subprocess.run(["promtool", *words], input=stdin, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[LightNode]]:
    """Two hosts with a service and a balancer, a second environment, and access control."""
    with LightCluster(tmp_path_factory.mktemp("metrics")) as cluster:
        first = cluster.found()
        second = cluster.join()
        corral(first, "service create shop/web nginx --create-stack --scale 2")
        stack = first.ask("GET", "/v1/environments").body["data"][0]["id"]
        balancer = {"name": "lb", "environmentId": stack, "startOnCreate": True, "launchConfig": {"ports": ["80"]}}
        assert first.ask("POST", "/v1/projects/1a5/loadbalancerservices", balancer).status == 201
        corral(first, "env create other")
        password = "correct horse battery"
        config = {"enabled": True, "username": "ada", "password": password, "name": "Ada"}
        assert first.ask("POST", "/v1/localauthconfigs", config).status in (200, 201)
        eventually(lambda: get(second, "/v1/hosts")[0] == 401, "access control on all hosts")
        yield [first, second]


def test_key_for_metrics_reads_them_and_nothing_else(nodes: list[LightNode]) -> None:
    first, key = nodes[0], new_key(nodes[0], "--metrics --admin")
    status, text = get(first, "/metrics", key)
    assert status == 200
    promtool("check", "metrics", stdin=text)
    assert 'corral_service_scale{environment="Default",service="web",stack="shop"} 2.0' in text
    assert "corral_raft_has_leader 1.0" in text
    assert get(first, "/metrics", key, is_bearer=True)[0] == 200
    eventually(lambda: get(nodes[1], "/metrics", key)[0] == 200, "the key on the other host")
    assert "corral_problems" not in get(nodes[1], "/metrics", key)[1]
    assert [each["labels"]["host"] for each in json.loads(get(first, "/metrics/hosts", key)[1])] == ["h1", "h2"]
    assert {get(first, path, key)[0] for path in ("/v1", "/v1/hosts", "/v1-catalog/templates")} == {401}
    assert {get(first, path, each)[0] for path in ("/metrics", "/metrics/hosts") for each in ("", f"{key}x")} == {401}


def test_key_of_an_environment_sees_only_that(nodes: list[LightNode]) -> None:
    first = nodes[0]
    own, other = new_key(first, "--metrics --env Default"), new_key(first, "--metrics --env other")
    text = get(first, "/metrics", own)[1]
    assert "corral_container_cpu_seconds_total{" in text
    assert not any(word in text for word in ("raft", "gossip", "process_"))
    assert get(first, "/metrics", other)[0] == 403
    assert get(first, "/metrics/hosts", other) == (200, "[]")


def test_usage_of_a_service_is_the_sum_of_all_hosts(nodes: list[LightNode]) -> None:
    first, earlier = nodes[0], int(time.time()) // 300 * 300 - 3600
    packed = used_between(UsageReading(0, UsageCounters(), ()), UsageReading(1000, UsageCounters(2, 100), ()))["host"]
    for node in nodes:
        UsageRing(node.data / "usage", "day").write(earlier, {"service/1": packed})
    own, other = new_key(first, "--env Default"), new_key(first, "--env other")
    found = json.loads(get(first, "/v1/services/1s1/usage?period=day", own)[1])
    assert [found["samples"][0][name] for name in ("time", "processors", "memory")] == [earlier, 4, 200]
    assert (found["step"], found["silentHostIds"]) == (300, [])
    assert get(first, "/v1/services/1s1/usage?period=week", own)[0] == 422
    for path in ("services/1s1", "hosts/1h2", "containers/1i1"):
        assert [get(first, f"/v1/{path}/usage", key)[0] for key in (own, other)] == [200, 404]


def set_up_prometheus(node: LightNode, folder: Path) -> None:
    """Follow the comment in prometheus.yml; only the interval is shorter."""
    access, secret = new_key(node, "--metrics --admin").split(":")
    for name in FILES:
        text = get(node, f"/metrics/{name}")[1].replace("scrape_interval: 30s", "scrape_interval: 1s")
        text = text.replace("HOST:8080", f"{node.address}:{node.api_port}").replace("ACCESS_KEY", access)
        (folder / name).write_text(text)
    (folder / "corral.secret").write_text(secret)
    (folder / "corral-ca.pem").write_text(node.ask("GET", "/v1/join").body["ca"])


@pytest.mark.tier(4)
def test_prometheus_finds_all_hosts_and_each_query_has_data(nodes: list[LightNode], tmp_path: Path) -> None:
    set_up_prometheus(nodes[0], tmp_path)
    nowhere = "--label io.rancher.scheduler.affinity:host_label=a=b"
    corral(nodes[0], f"service create shop/big nginx --environment Default {nowhere} --no-wait")
    place = f"127.0.0.1:{free_port('127.0.0.1')}"

    def ask(query: str) -> Any:
        try:
            with build_opener(ProxyHandler({})).open(f"http://{place}/api/v1/query?query={quote(query)}") as answer:
                return json.load(answer)["data"]["result"]
        except OSError:
            return None

    panels = json.loads((tmp_path / "dashboard.json").read_text())["panels"]
    queries = [each["expr"].replace("$__rate_interval", "2m") for panel in panels for each in panel["targets"]]
    for rule in yaml.safe_load((tmp_path / "corral.rules.yml").read_text())["groups"][0]["rules"]:
        # A comparison with `bool` gives a value also where the alert is silent.
        left, sign, right = rule["expr"].rpartition(" == " if " == " in rule["expr"] else " > ")
        queries.append(f"{left}{sign}bool {right}" if sign else right.removeprefix("absent"))
    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={place}"]
    with subprocess.Popen(["prometheus", *flags], cwd=tmp_path) as server:
        try:
            eventually(lambda: len(ask("up == 1") or ()) == 2, "both hosts", timeout=120, step=0.5)
            with suppress(NotSoError):
                eventually(lambda: all(map(ask, queries)), "data", timeout=120, step=0.5)
            assert [query for query in queries if not ask(query)] == []
            assert ask('sum(corral_hosts{state="up"})')[0]["value"][1] == "2"
        finally:
            server.kill()


def test_each_alert_fires_when_it_should() -> None:
    promtool("test", "rules", str(Path(__file__).with_name("metrics_rules.yml")))
