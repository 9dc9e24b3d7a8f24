"""Docker's own cluster on the hosts of a lab, for comparison."""

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from scripts.demolib.cluster import eventually
from scripts.lablib import Lab

SERVICE = "bench-swarm"
LABEL = f"com.docker.swarm.service.name={SERVICE}"


def form(lab: Lab, managers: Sequence[str], workers: Sequence[str] = ()) -> None:
    """Make a swarm, which the first manager leads."""
    first, *others = managers
    lab.exec(first, ["docker", "swarm", "init", "--advertise-addr", lab.address(first)])
    for role, hosts in (("manager", others), ("worker", workers)):
        token = lab.exec(first, ["docker", "swarm", "join-token", "--quiet", role]).stdout.strip()
        for host in hosts:
            join = ["docker", "swarm", "join", "--token", token, "--advertise-addr", lab.address(host)]
            lab.exec(host, [*join, f"{lab.address(first)}:2377"])


@contextmanager
def swarm(lab: Lab, hosts: Sequence[str]) -> Iterator[None]:
    """Make all hosts managers of a swarm, and end it."""
    try:
        form(lab, hosts)
        yield
    finally:
        for host in reversed(hosts):
            lab.exec(host, ["docker", "swarm", "leave", "--force"], check=False)


def deploy(lab: Lab, host: str, scale: int, image: str, command: str) -> float:
    """Make the service on a user-defined bridge of each host; return the seconds until its containers run.

    The command would watch them for 5 s more; as with Corral, that does not count.
    """
    lab.exec(host, ["docker", "network", "create", "--driver", "bridge", "--scope", "swarm", SERVICE])
    began = time.monotonic()
    create = ["docker", "service", "create", "--quiet", "--name", SERVICE, "--replicas", str(scale)]
    create += ["--network", SERVICE, "--update-monitor", "1ms"]
    lab.exec(host, [*create, "--no-resolve-image", image, command], timeout=300)
    return time.monotonic() - began


def remove(lab: Lab, host: str, hosts: Sequence[str]) -> None:
    """Remove the service, and wait until its containers are gone."""
    lab.exec(host, ["docker", "service", "rm", SERVICE])
    eventually(lambda: not any(names(lab, each, running=False) for each in hosts), "the swarm's containers are gone")


def names(lab: Lab, host: str, *, running: bool = True) -> set[str]:
    """Return the names of the service's containers on a host."""
    every = [] if running else ["--all"]
    argv = ["docker", "ps", *every, "--filter", f"label={LABEL}", "--format", "{{.Names}}"]
    return set(lab.exec(host, argv).stdout.split())
