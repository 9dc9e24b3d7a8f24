"""For each kind of problem a way to cause and to mend it in a light cluster of three hosts.

A scene is a context manager: the problem lasts inside it.  Whatever shows the list can be tried with all of them.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from datetime import timedelta

from node.capabilities.monitoring.plan.problems.problem import ProblemKind
from protocol.pki import certificate_to_pem, key_to_pem, new_ca, new_key, utc
from scripts.lightlib.cluster import LightCluster, LightNode, Ran, run_node

CRASH = ("sh", "-c", "exit 3")


@dataclass(frozen=True)
class ProblemScene:
    """The first host stays up, and can be asked."""

    name: str
    play: Callable[[LightCluster], AbstractContextManager[None]]
    kinds: tuple[ProblemKind, ...]
    """That the list has at some time, the first one first."""
    words: str
    """In `what` of the first."""


def type_at(node: LightNode, *words: str) -> Ran:
    return run_node(*(() if "--url" in words else ("--socket", str(node.run / "api.sock"))), *words)


def _do(light: LightCluster, *words: str) -> None:
    ran = type_at(light.nodes[0], *words)
    assert ran.code == 0, ran


@contextmanager
def _service(light: LightCluster, *words: str) -> Iterator[None]:
    _do(light, "service", "create", "shop/web", "busybox", "--create-stack", *words)
    yield
    _do(light, "stack", "rm", "shop", "--yes")


@contextmanager
def _stand_alone(light: LightCluster) -> Iterator[None]:
    body = {"name": "solo", "imageUuid": "docker:busybox", "command": CRASH}
    made = light.nodes[0].ask("POST", "/v1/projects/1a5/containers", body).body
    yield
    light.nodes[0].ask("DELETE", f"/v1/containers/{made['id']}")


@contextmanager
def _dead_host(light: LightCluster) -> Iterator[None]:
    with _service(light, "--global", "--steady", "0"):
        light.kill(light.nodes[2])
        yield
        light.start(light.nodes[2])


@contextmanager
def _lost_majority(light: LightCluster) -> Iterator[None]:
    for node in light.nodes[1:]:
        light.kill(node)
    yield
    for node in light.nodes[1:]:
        light.start(node, wait=False)


@contextmanager
def _switched(light: LightCluster, fault: str) -> Iterator[None]:
    switch = light.nodes[1].run / f"engine-{fault}"
    switch.touch()
    yield
    switch.unlink()


@contextmanager
def _stuck_upgrade(light: LightCluster) -> Iterator[None]:
    with _service(light, "--scale", "2", "--steady", "0"):
        _do(light, "service", "upgrade", "shop/web", "busybox", "-d", "--command", "sh -c 'exit 3'")
        yield
        _do(light, "service", "rollback", "shop/web")


@contextmanager
def _old_certificate(light: LightCluster) -> Iterator[None]:
    key, folder = new_key(), light.nodes[0].folder
    (folder / "old.pem").write_bytes(certificate_to_pem(new_ca("0" * 32, key, utc(time.time()) - timedelta(days=3650))))
    (folder / "old.key").write_bytes(key_to_pem(key))
    _do(light, "certificate", "add", "old", "--cert", str(folder / "old.pem"), "--key", str(folder / "old.key"))
    yield
    _do(light, "certificate", "rm", "old", "--yes")


@contextmanager
def _backups_without_a_key(light: LightCluster) -> Iterator[None]:
    _do(light, "setting", "set", "backup.to", "/nowhere")
    yield
    _do(light, "setting", "set", "backup.to", "")


_JOB = ("-d", "--label", "io.rancher.container.start_once=true", "--", *CRASH)
SCENES = (
    ProblemScene(
        "crash",
        lambda light: _service(light, "-d", "--", *CRASH),
        ("service-down",),
        "0 of 1 containers",
    ),
    ProblemScene("job", lambda light: _service(light, *_JOB), ("job-failed",), "shop/web has failed"),
    ProblemScene(
        "no room", lambda light: _service(light, "-d", "--scale", "4", "-p", "81:80"), ("service-degraded",), "3 of 4"
    ),
    ProblemScene("solo", _stand_alone, ("container-failed",), "solo has failed"),
    ProblemScene("upgrade", _stuck_upgrade, ("upgrade-stuck",), "is stuck in its upgrade"),
    ProblemScene("certificate", _old_certificate, ("certificate",), "the certificate old ends in 2 d"),
    ProblemScene("backup", _backups_without_a_key, ("backup",), "backup.recipient is not set"),
    ProblemScene("docker", lambda light: _switched(light, "down"), ("docker-down",), "h2: Docker does not run"),
    ProblemScene("disk", lambda light: _switched(light, "full"), ("disk-full",), "h2: Docker's disk is nearly full"),
    ProblemScene("host", _dead_host, ("host-down", "service-degraded", "no-spare-voter"), "h3 does not answer"),
    ProblemScene("majority", _lost_majority, ("no-leader", "host-down"), "there is no leader"),
)
