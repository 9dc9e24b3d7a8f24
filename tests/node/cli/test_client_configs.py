"""`kubernetes config` and `swarm context`: what they make works through the proxy, over TLS, as long as its key."""

import base64
import shutil
import socket
import ssl
import subprocess
from pathlib import Path
from typing import Any

import httpx
import pytest
from msgspec.structs import replace

from node.auth.client_certificates import new_client_certificate
from node.commands import ReportOrchestrator
from node.compose.syntax import parse_plain_yaml
from node.model import OrchestratorStatus
from tests.fakes.replica import ME
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served

OLD = "{current-context: old, users: [{name: old, user: {token: $a, since: 2020-01-01T00:00:00Z}}], mine: [true, '1']}"


def choose(served: Served, typed: Typed, name: str) -> tuple[str, ...]:
    """Return the options of an environment's key, over plain HTTP."""
    assert typed("env", "update", "Default", "--host-privileges", "--yes").code == 0
    assert typed("env", "update", "Default", "--orchestration", name).code == 0
    served.do(
        served.replica.apply, ReportOrchestrator(node=ME, status=OrchestratorStatus(phase="ready", serves_api=True))
    )
    state = served.replica.state
    cluster = replace(state.cluster, ca=ssl.PEM_cert_to_DER_cert(served.ca))
    served.replica.restore(replace(state, cluster=cluster))
    key = typed("apikey", "create", "mine", "--json").json
    return "--url", served.url, "--access-key", key["publicValue"], "--secret-key", key["secretValue"]


def status_by(config: Any) -> int:
    cluster, token = config["clusters"][-1]["cluster"], config["users"][-1]["user"]["token"]
    trust = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
    headers = {"Authorization": f"Bearer {token}"}
    return httpx.get(f"{cluster['server']}/_ping", headers=headers, verify=trust, trust_env=False).status_code


def test_kubeconfig_works_until_its_key_is_removed(served: Served, typed: Typed) -> None:
    assert "does not use kubernetes" in typed("kubernetes", "config").err
    config = parse_plain_yaml(typed("kubernetes", "config", *choose(served, typed, "kubernetes")).out.encode())
    assert (config["current-context"], status_by(config)) == ("corral-default", 200)
    assert typed("apikey", "rm", "kubectl", "--yes").code == 0
    assert status_by(config) == 401


def test_install_keeps_what_the_file_has(
    served: Served, typed: Typed, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    words = ("kubernetes", "config", "--install", *choose(served, typed, "kubernetes"))
    monkeypatch.setenv("KUBECONFIG", f"{tmp_path}/link:{tmp_path}/other")
    (tmp_path / "link").symlink_to(file := tmp_path / "file")
    file.write_text("users: [{token: hush")
    assert ("is no kubeconfig" in (said := typed(*words).err), "hush" in said) == (True, False)
    file.write_text(OLD)
    assert typed(*words).code == 0
    assert "has corral-default already" in typed(*words).err
    assert len(served.replica.state.api_keys) == 2
    assert typed(*words, "--replace").code == 0
    config, old = parse_plain_yaml(file.read_bytes()), parse_plain_yaml(OLD.encode())
    assert {**{key: config[key] for key in old}, "users": config["users"][:-1]} == old
    assert (status_by(config), file.stat().st_mode & 0o777) == (200, 0o600)


@pytest.mark.skipif(shutil.which("docker") is None, reason="needs Docker's client")
@pytest.mark.parametrize("is_printed", [False, True])
def test_dockers_client_gets_in_until_its_key_is_removed(
    served: Served, typed: Typed, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_printed: bool
) -> None:
    words = ("swarm", "context", *choose(served, typed, "swarm"))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "docker"))
    monkeypatch.delenv("DOCKER_HOST", raising=False)
    if is_printed:
        subprocess.run(["sh"], input=typed(*words).out, text=True, check=True)
    else:
        assert typed(*words, "--install").code == 0
    assert "has corral-default already" in typed(*words, "--install").err
    assert "removed again" in typed(*words, "--install", "--name", "no name").err
    ask = ["docker", "--context", "corral-default", "service", "ls"]
    assert "Corral knows" not in subprocess.run(ask, capture_output=True, text=True, check=False).stderr
    assert typed("apikey", "rm", "docker", "--yes").code == 0
    assert "Corral knows no such key" in subprocess.run(ask, capture_output=True, text=True, check=False).stderr


def test_certificate_counts_only_if_a_key_has_it_and_browsers_are_not_asked(
    served: Served, typed: Typed, tmp_path: Path
) -> None:
    made = typed("swarm", "context", "--json", *choose(served, typed, "swarm")).json
    access = next(row.public for row in served.replica.state.api_keys.values() if row.name == "docker")

    def status(files: dict[str, str], *protocols: str) -> bytes:
        (tmp_path / "pair").write_text(files["cert.pem"] + files["key.pem"])
        context = ssl.create_default_context(cadata=made["files"]["ca.pem"])
        context.load_cert_chain(tmp_path / "pair")
        context.set_alpn_protocols(protocols)
        plain = socket.create_connection(("127.0.0.1", httpx.URL(served.url).port))
        with context.wrap_socket(plain, server_hostname="127.0.0.1") as tls:
            tls.sendall(b"GET /r/projects/1a5/swarm/_ping HTTP/1.1\r\nHost: h\r\n\r\n")
            return tls.recv(12)[-3:]

    assert status(made["files"]) == b"200"
    assert status(new_client_certificate(access)[1]) == b"401"
    assert status(made["files"], "h2", "http/1.1") == b"401"
