"""A real registry that wants a password: two hosts pull with the one the cluster keeps, and never without.

Docker speaks plain HTTP with registries on its own loopback only: each host has one of its own, on the same files.
"""

import base64
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import Day

HOSTS = ("h1", "h2")
REGISTRY = "127.0.0.1:5000"
IMAGE = f"{REGISTRY}/shop/box:1"
USER, PASSWORD = "ann", "correct horse"
HASH = "$2b$04$smzKF2XgMIwAq3V.9L8XB.L1aXDnOJ/UP7R4vI4EWsRu2OQP0euEy"
"""Of the password, as htpasswd writes it."""
CONFIG = """\
version: 0.1
storage: {{filesystem: {{rootdirectory: {folder}/images}}}}
http: {{addr: {address}}}
auth: {{htpasswd: {{realm: shop, path: {folder}/users}}}}
"""


@pytest.fixture
def registry(day: Day) -> Iterator[Cluster]:
    """The cluster, with a registry on the loopback of both hosts that has an image and lets one user in."""
    lab, folder = day.lab, day.lab.layout.folder / "registry"
    folder.mkdir(exist_ok=True)
    (folder / "users").write_text(f"{USER}:{HASH}\n")
    (folder / "config.yml").write_text(CONFIG.format(folder=folder, address=REGISTRY))
    command = ["docker-registry", "serve", str(folder / "config.yml")]
    served = [lab.spawn(host, command, lab.log_path(host, "registry")) for host in HOSTS]
    ask = ["curl", "-s", "--noproxy", "*", f"http://{REGISTRY}/v2/"]  # The log says "listening" before the bind.
    eventually(lambda: not any(lab.exec(host, ask, check=False).returncode for host in HOSTS), "the registries answer")
    push(day, folder / "docker")
    yield day.cluster
    for row in day.cluster.rows("h1", "containers"):
        if row["name"].startswith("private-"):
            day.cluster.node("h1", "container", "rm", row["name"], "-q")
    for process in served:
        process.kill()
        process.wait(10)


def push(day: Day, config: Path) -> None:
    """Put an image into the registry, as somebody who builds it would, and leave none of it on the hosts."""
    config.mkdir(exist_ok=True)
    login = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
    (config / "config.json").write_text(json.dumps({"auths": {REGISTRY: {"auth": login}}}))
    day.lab.exec("h1", ["docker", "tag", "corral-test/glibc:latest", IMAGE])
    day.lab.exec("h1", ["docker", "--config", str(config), "push", IMAGE], timeout=120)
    day.lab.exec("h1", ["docker", "rmi", IMAGE])


def log_in(cluster: Cluster, host: str, password: str) -> str:
    words = ["node", "registry", "add", REGISTRY, "--username", USER, "--password-stdin"]
    return cluster.lab.exec(host, words, input=f"{password}\n").stdout


def states(cluster: Cluster) -> dict[str, tuple[str, str]]:
    """The state of each private container, and what it says."""
    rows = [row for row in cluster.rows("h2", "containers") if row["name"].startswith("private-")]
    return {row["name"]: (row["state"], str(row["transitioningMessage"])) for row in rows}


def all_say(cluster: Cluster, words: str) -> bool:
    seen = states(cluster)
    return len(seen) == len(HOSTS) and all(words in message for _, message in seen.values())


def test_private_image_is_pulled_on_two_hosts_with_the_stored_password_only(registry: Cluster) -> None:
    for host in HOSTS:
        registry.node("h1", "container", "create", f"private-{host}", IMAGE, "--host", host, "--no-wait", "-q")
    advice = f"`node registry add {REGISTRY} --username "
    eventually(lambda: all_say(registry, f"{advice}…`"), "both say that a login is missing")
    log_in(registry, "h2", "a wrong one")
    eventually(lambda: all_say(registry, f"{advice}{USER}`"), "both say that the password is wrong")
    assert "is changed" in log_in(registry, "h1", PASSWORD)
    eventually(lambda: [state for state, _ in states(registry).values()] == ["running"] * 2, "both run", timeout=20)
    for host in HOSTS:
        assert f"r-private-{host}" in registry.docker_names(host)
        assert PASSWORD not in registry.printed(host)
    assert registry.node("h1", "registry", "rm", REGISTRY, "--yes")
