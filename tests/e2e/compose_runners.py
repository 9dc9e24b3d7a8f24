"""A lab with Docker Compose on one host and Corral on three, for the tests in which the first judges the second."""

import json
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from scripts.demolib.cluster import Cluster
from scripts.lablib import Lab
from tests.labs import install_docker_compose, own_lab

HOSTS, JUDGE_HOST = ("h1", "h2", "h3"), "h4"


@dataclass(frozen=True, slots=True)
class ComposeRunner:
    """Runs projects with one of the two programs, which is started on JUDGE_HOST, and has its containers on `hosts`."""

    lab: Lab
    hosts: tuple[str, ...]
    shell: str
    """Shell commands that define the function `compose`, which runs the program."""
    purge: str
    project_label: str
    service_label: str

    def docker(self, host: str, *argv: str) -> str:
        return self.lab.exec(host, ["docker", *argv]).stdout


@pytest.fixture(scope="module")
def runners() -> Iterator[tuple[ComposeRunner, ComposeRunner]]:
    """Docker Compose and Corral."""
    program = str(install_docker_compose())
    with own_lab("judge", 4) as lab:
        for host in lab.hosts():  # Lab hosts share the machine's files, but must not share the projects' folders.
            lab.exec(host, ["mount", "-t", "tmpfs", "tmpfs", "/srv"])
        cluster = Cluster(lab)
        cluster.start("h1")
        for host in HOSTS[1:]:
            cluster.join(host, "h1", cluster.node("h1", "token", "create", "-q").strip())
        cluster.node("h1", "env", "update", "Default", "--host-privileges", "--yes")
        key = json.loads(cluster.node("h1", "apikey", "create", "judge", "--env", "Default", "--json"))
        keys = f"RANCHER_ACCESS_KEY={key['publicValue']} RANCHER_SECRET_KEY={key['secretValue']}"
        corral = f'export {keys} RANCHER_URL=http://h1:8080; compose() {{ node compose "$@"; }}'
        theirs = "com.docker.compose.project", "com.docker.compose.service"
        ours = "io.rancher.stack.name", "io.rancher.stack_service.name"
        yield (
            ComposeRunner(lab, (JUDGE_HOST,), f'compose() {{ {program} "$@"; }}', "down -v", *theirs),
            ComposeRunner(lab, HOSTS, corral, "down -v --yes", *ours),
        )
