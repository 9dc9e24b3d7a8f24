"""A tag moves in a real registry that wants a password, and each version of a service stays one build."""

import pytest

from scripts.demolib.cluster import eventually
from tests.e2e.day import Day
from tests.e2e.test_registries import HOSTS, PASSWORD, REGISTRY, log_in, registry

pytestmark = pytest.mark.tier(4)

__all__ = ["registry"]

IMAGE = f"{REGISTRY}/shop/app:latest"
COMPOSE = f"app:\n  image: {IMAGE}\n  command: [sleep, 1d]\n  stop_signal: SIGKILL\n"


def push(day: Day, version: str) -> str:
    """Push a build, leave none of it on the hosts, and return its id."""
    config = day.lab.layout.folder / "registry" / "docker"
    script = (
        f"c=$(docker create busybox:latest true) && docker commit -c 'ENV V={version}' $c {IMAGE} && docker rm $c >&2"
        f" && docker --config {config} push {IMAGE} >&2 && docker rmi {IMAGE} >&2"
    )
    return day.lab.exec("h1", ["sh", "-c", script], timeout=120).stdout.strip()


def running(day: Day) -> list[str]:
    """The image ids of the service's containers, as Docker has them."""
    script = "docker ps -q -f label=io.rancher.stack.name=builds | xargs -r docker inspect -f '{{.Image}}'"
    return [each for host in HOSTS for each in day.lab.exec(host, ["sh", "-c", script]).stdout.split()]


def test_each_version_is_one_build_wherever_its_tag_points(day: Day, registry: object) -> None:
    node, file = day.cluster.node, day.lab.layout.folder / "registry" / "docker-compose.yml"
    file.write_text(COMPOSE)
    up = ("compose", "-f", str(file), "-p", "builds", "up", "-d")
    log_in(day.cluster, "h1", PASSWORD)
    try:
        first = push(day, "1")
        node("h1", *up)
        second = push(day, "2")
        node("h1", "service", "scale", "builds/app=2")
        assert running(day) == [first] * 2

        node("h1", "service", "upgrade", "builds/app", IMAGE, "--interval", "0.1")
        assert running(day) == [second] * 2
        assert "digest" in node("h1", "service", "history", "builds/app")
        node("h1", "service", "rollback", "builds/app")
        node("h1", "service", "scale", "builds/app=3")
        assert running(day) == [first] * 3

        node("h1", *up, "--upgrade", "--pull", "--confirm-upgrade", "--batch-size", "3")
        assert running(day) == [second] * 3
        assert "Upgrading" not in day.lab.exec("h1", ["sh", "-c", f"node {' '.join(up)} --upgrade --pull 2>&1"]).stdout

        # From now on the registry refuses the hosts.
        node("h1", "registry", "rm", REGISTRY, "--yes")
        node("h1", "service", "rollback", "builds/app", "--to", "1", "--batch-size", "3")
        assert running(day) == [first] * 3
        [service] = (row for row in day.cluster.rows("h1", "services") if IMAGE in row.get("imageDigests", ()))
        assert service["launchConfig"]["imageUuid"] == f"docker:{IMAGE}"
    finally:
        node("h1", "stack", "rm", "builds", "--yes")
    eventually(lambda: not running(day), "the containers are gone")
