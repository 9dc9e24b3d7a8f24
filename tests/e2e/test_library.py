"""The templates of the built-in library that the lab has stand-ins for, launched as a client of the catalog does."""

import re
from collections.abc import Iterator

import pytest

from node.catalog.reading import read_catalog, read_version
from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import SPARE
from tests.e2e.traffic import visit
from tests.node.catalog.launching import LIBRARY, proposed_answers

STAND_INS = {"nginx": "nginx:1.9-alpine", "redis": "redis:alpine", "memcached": "memcached:latest"}
STACKS = {folder: f"my-{folder}" for folder in STAND_INS}


@pytest.fixture
def answers(cluster: Cluster) -> Iterator[dict[str, str]]:
    """Launch the three with the proposed answers, and yield those."""
    found: dict[str, str] = {}
    for template in (each for each in read_catalog(LIBRARY) if each.folder in STAND_INS):
        version = read_version(LIBRARY, template, template.default_revision)
        body = {
            "name": STACKS[template.folder],
            "dockerCompose": re.sub("image: .*", f"image: {STAND_INS[template.folder]}", version.files.docker),
            "rancherCompose": version.files.rancher,
            "environment": (own := proposed_answers(version)),
            "externalId": f"catalog://builtin:{template.folder}:{version.revision}",
            "startOnCreate": True,
        }
        made = cluster.api("h1", "POST", "/v1/projects/1a5/environments", body)
        assert made.status == 201, made.body
        found |= own
    yield found
    for stack in STACKS.values():
        cluster.node("h1", "stack", "rm", stack, "-q", "--yes")
    for volume in ("my-nginx_site", "my-redis_data"):
        cluster.node("h1", "volume", "rm", volume, "--yes")
    cluster.node("h1", "secret", "rm", "my-redis.PASSWORD.1", "--yes")
    cluster.node("h1", "stack", "rm", "corral-domains", "-q", "--yes", check=False)
    eventually(
        lambda: not any("corral-domains" in name for h in ("h1", "h2") for name in cluster.docker_names(h)),
        "80 is free",
    )


@pytest.mark.tier(4)
def test_site_and_stores_become_healthy_and_answer(cluster: Cluster, answers: dict[str, str]) -> None:
    def inside(name: str, line: str) -> str:
        return cluster.inside(cluster.host_of(cluster.find(name)), name, "sh", "-c", line).stdout

    def health() -> list[str]:
        return [row["healthState"] for row in cluster.rows("h1", "containers") if row["name"].startswith("my-")]

    eventually(lambda: health() == ["healthy"] * 3, "their health checks pass")
    trusted = eventually(lambda: cluster.node("h1", "domain", "authority"), "the environment has an authority")
    visit(cluster, SPARE, "h2", answers["DOMAIN"], trusted)
    page = "wget -qO- http://127.0.0.1/"
    assert inside("my-nginx_web_1", f"{page}; echo mine >/srv/site/index.html; {page}") == f"{answers['PAGE']}mine\n"
    ping = "env -u REDISCLI_AUTH redis-cli -h redis.my-redis"
    assert "NOAUTH" in inside("my-redis_redis_1", f"{ping} ping")
    assert inside("my-redis_redis_1", f"{ping} -a {answers['PASSWORD']} ping") == "PONG\n"
    assert (
        inside("my-redis_redis_1", r"printf 'version\r\nquit\r\n' | nc memcached.my-memcached 11211")[:7] == "VERSION"
    )
