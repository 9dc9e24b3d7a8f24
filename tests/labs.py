"""Labs of test runs.  Each process has its own, for a machine may run the tests of several checkouts at once."""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from scripts.lablib import Lab, Layout, conda, procs


def lab_name(purpose: str) -> str:
    """Return the name of this process's lab for a purpose."""
    return f"{purpose}-{os.getpid()}"


@contextmanager
def own_lab(purpose: str, hosts: int, *, engines: Sequence[str] = (), with_kubernetes: bool = False) -> Iterator[Lab]:
    """Bring up a lab, after those that ended runs have left; labs of runs that go on are not touched."""
    for name in abandoned(purpose):
        Lab(name).down()
    made = Lab(lab_name(purpose))
    try:
        made.up(hosts, engines=engines, with_kubernetes=with_kubernetes)
        yield made
    finally:
        made.down()


def abandoned(purpose: str) -> list[str]:
    """Return the labs for this purpose whose test run is gone."""
    root = Layout.of("any").root
    there = procs.labs().union(os.listdir(root) if root.exists() else ())
    runs = {name: re.fullmatch(rf"{re.escape(purpose)}-(\d+)(-[a-z]+)?", name) for name in there}
    return sorted(name for name, run in runs.items() if run is not None and not procs.is_alive(int(run[1])))


def install_docker_compose() -> Path:
    """Install Docker Compose, and return the program's path. Debian 12 has only its predecessor."""
    return next(conda.install("compose-2", ["docker-compose=2"]).rglob("docker-compose"))
