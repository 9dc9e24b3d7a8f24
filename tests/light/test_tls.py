"""TLS on the API's port of real daemons, beside plain HTTP, and without it for others."""

import http.client
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from node.membership.api_certificate import ActiveCertificate
from protocol.pki import certificate_from_der, names_of
from scripts.lightlib.cluster import CLUSTER, ROOT, LightCluster, LightNode, eventually, run_node
from tests.fakes.catalogs import GitRepository
from tests.light.test_backups import do
from tests.node.peers.certificates import ca_pem, show

ELSEWHERE = "192.0.2.1"
"""An address that is not loopback, in a network namespace of the test's own."""
ASK = """
import http.client, sys
connection = http.client.HTTPConnection(sys.argv[1], int(sys.argv[2]), timeout=10)
connection.request("GET", sys.argv[3], headers={"Authorization": "Basic c2VjcmV0OnNlY3JldA=="})
answer = connection.getresponse()
print(answer.status, answer.read().decode())
"""


def trusting(node: LightNode) -> ssl.SSLContext:
    return ssl.create_default_context(cadata=node.ask("GET", "/v1/join").body["ca"])


def dial(node: LightNode, context: ssl.SSLContext) -> http.client.HTTPSConnection:
    return http.client.HTTPSConnection(node.address, node.api_port, context=context, timeout=10)


def read(connection: http.client.HTTPSConnection) -> str:
    connection.request("GET", CLUSTER)
    return str(json.loads(connection.getresponse().read())["links"]["self"])


def names_shown(node: LightNode, context: ssl.SSLContext) -> tuple[str, ...]:
    """Return what a new connection is shown."""
    with (
        socket.create_connection((node.address, node.api_port), 10) as plain,
        context.wrap_socket(plain, server_hostname=node.address) as connection,
    ):
        return names_of(certificate_from_der(connection.getpeercert(binary_form=True) or b""))


def test_port_serves_both_and_a_new_certificate_disturbs_nobody(light: LightCluster) -> None:
    first, second = light.found(), light.join()
    for node in (first, second):  # The second has its certificate signed by the first.
        kept = dial(node, trusting(node))
        assert read(kept) == f"https://{node.address}:{node.api_port}{CLUSTER}"
        assert node.ask("GET", CLUSTER).body["links"]["self"] == f"{node.url}{CLUSTER}"
        label = {"labels": {"corral.api-names": f"{node.name}.example.org"}}
        host = node.ask("GET", CLUSTER).body["members"][light.nodes.index(node)]["hostId"]
        assert node.ask("PUT", f"/v1/hosts/{host}", label).status == 200
        context = trusting(node)
        eventually(lambda: f"{node.name}.example.org" in names_shown(node, context) or None, "it shows the new name")  # noqa: B023
        before = kept.sock
        assert read(kept).startswith("https://")
        assert kept.sock is before
        kept.close()
    light.kill(second)
    light.start(second)
    assert f"{second.name}.example.org" in names_shown(second, trusting(second))


def test_host_joins_and_a_client_trusts_by_digest_over_https(light: LightCluster, tmp_path: Path) -> None:
    first, second = light.found("--api-http", "loopback"), light.host()
    secure = first.url.replace("http:", "https:")
    light.launch(second, ["join", secure, "--token", light.token, *second.flags()])
    light.wait_active(second)
    variables = {"XDG_CONFIG_HOME": str(tmp_path / "config")}

    def typed(*words: str) -> str:
        ran = run_node(*words, variables=variables)
        assert ran.code == 0, ran.err
        return ran.out

    digest = re.findall(r"sha256:[0-9a-f]{64}", typed("status", "--socket", str(first.run / "api.sock")))
    keys = ("--access-key", light.access_key, "--secret-key", light.secret_key)
    typed("ctx", "add", "lab", "--url", secure, "--ca", *digest, *keys)
    assert "h2" in typed("host", "ls", "--context", "lab")
    # The cluster is trusted, not one of its hosts.
    there = second.url.replace("http:", "https:")
    typed("ctx", "add", "there", "--url", there, "--ca", *digest, *keys)
    eventually(lambda: "h2" in typed("host", "ls", "--context", "there") or None, "the other host answers")


def test_certificate_of_the_operators_is_shown_until_it_is_taken_back(light: LightCluster, tmp_path: Path) -> None:
    own = ssl.create_default_context(cadata=ca_pem())
    file, address = tmp_path / "api.pem", f"{light.network}.1"
    show(ActiveCertificate(), tmp_path, "corral.example.org", address)
    file.chmod(0o600)
    node = light.found("--access-control", "none", "--api-cert", str(file), "--api-key-file", str(file))
    assert names_shown(node, own) == ("corral.example.org", address)
    light.stop(node)
    light.start(node)
    assert names_shown(node, own) == ("corral.example.org", address)
    light.stop(node)
    light.launch(node, ["start", *node.place_flags(), "--api-cert", "none"])
    light.wait_active(node)
    assert node.name in names_shown(node, trusting(node))


@contextmanager
def network(folder: Path) -> Iterator[list[str]]:
    """A network namespace with one address; yields what runs a command in it."""
    if os.geteuid() != 0:
        pytest.skip("needs root for a network namespace")
    ready = folder / "ready"
    script = f'ip link set lo up && ip addr add {ELSEWHERE}/32 dev lo && touch "$0" && exec sleep 600'
    with subprocess.Popen(["unshare", "--net", "sh", "-c", script, str(ready)]) as holder:
        try:
            eventually(lambda: ready.exists() or None, "the namespace is there")
            yield ["nsenter", f"--net=/proc/{holder.pid}/ns/net"]
        finally:
            holder.kill()


@pytest.mark.tier(4)
def test_plain_http_from_elsewhere_is_refused_where_only_tls_is_taken(light: LightCluster, tmp_path: Path) -> None:
    with network(tmp_path) as inside:
        node = light.host()
        node.address = ELSEWHERE
        words = ["start", *node.flags(), "--api-http", "loopback", "--dns-listen", f"{ELSEWHERE}:5353"]
        light.launch(node, words, within=inside)
        eventually(lambda: "this host is active" in node.log() or None, "it is active")

        def ask(path: str) -> str:
            command = [*inside, sys.executable, "-c", ASK, ELSEWHERE, str(node.api_port), path]
            return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout

        refusal = ask("/v1/projects")
        assert refusal.startswith("403 ")
        assert f"use https://{ELSEWHERE}:{node.api_port}" in refusal
        assert ask("/v1/join").startswith("200 ")
        assert f"serves the API on https://{ELSEWHERE}:{node.api_port}" in node.log()
        typed = [*inside, sys.executable, "-m", "node", "status", "--socket", str(node.run / "api.sock")]
        said = subprocess.run(typed, cwd=ROOT, env=os.environ, capture_output=True, text=True, check=True, timeout=60)
        assert "from this host only" in said.stdout


@pytest.mark.tier(4)
def test_node_that_is_bound_to_one_address_and_takes_only_tls_deploys_from_git(
    light: LightCluster, tmp_path: Path
) -> None:
    repository = GitRepository(tmp_path / "git")
    repository.commit({"Dockerfile": "FROM nginx"})  # A build also needs a websocket.
    with network(tmp_path) as inside:
        serve = [*inside, "git", "daemon", "--export-all", f"--base-path={repository.root}"]
        with subprocess.Popen(serve, start_new_session=True) as server:
            try:
                node = light.host()
                node.address = ELSEWHERE
                words = ["start", *node.flags(), "--api-http", "loopback", "--dns-listen", f"{ELSEWHERE}:5353"]
                light.launch(node, words, within=inside)
                eventually(lambda: "this host is active" in node.log() or None, "it is active")
                do(node, "stack", "create", "shop", "--git", "git://127.0.0.1/shop")
            finally:
                os.killpg(server.pid, signal.SIGKILL)
