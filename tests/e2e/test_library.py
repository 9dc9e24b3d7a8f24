"""The templates of the built-in library that the lab has stand-ins for, launched as a client of the catalog does."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from node.capabilities.catalog.templates.reading import read_catalog, read_version
from scripts.demolib.cluster import Cluster, eventually
from tests.e2e.day import SPARE
from tests.e2e.traffic import remove_built_in_balancer, visit
from tests.node.capabilities.catalog.templates.launching import LIBRARY, proposed_answers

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
    remove_built_in_balancer(cluster)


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
    version = r"printf 'version\r\nquit\r\n' | timeout 3 nc memcached.my-memcached 11211 || true"
    assert "VERSION" not in inside("my-redis_redis_1", version)
    cluster.node("h1", "service", "link", "my-redis/redis", "my-memcached/memcached")
    eventually(lambda: "VERSION" in inside("my-redis_redis_1", version), "the link opens the isolated stack")


@contextmanager
def installed(cluster: Cluster, template: str, volumes: list[str], *options: str) -> Iterator[dict[str, str]]:
    """Install a template as it is, under its own name, and yield the generated passwords."""
    stack = json.loads(cluster.node("h1", "catalog", "install", template, "--yes", "--json", *options))
    try:
        yield stack["passwords"]
    finally:
        cluster.node("h1", "stack", "rm", template, "--yes")
        cluster.node("h1", "volume", "rm", *volumes, "--yes")
        cluster.node("h1", "secret", "rm", *(f"{template}.{name}.1" for name in stack["passwords"]), "--yes")
        remove_built_in_balancer(cluster)


@pytest.mark.tier(4)
def test_postgres_takes_its_password_and_keeps_rows_through_a_restart(cluster: Cluster) -> None:
    def query(statement: str) -> str:
        url = f"postgresql://app:{passwords['PASSWORD']}@postgres.postgres/app"
        return cluster.node(
            "h1", "run", "--rm", "--stack", "postgres", "postgres:17-alpine", "--", "psql", url, "-Atc", statement
        )

    cluster.lab.load("postgres", "h1", "h2")
    with installed(cluster, "postgres", ["postgres_data"]) as passwords:
        query("CREATE TABLE numbers AS SELECT generate_series(1, 100) AS n")
        cluster.node("h1", "service", "restart", "postgres/postgres")
        assert query("SELECT sum(n) FROM numbers") == "5050\n"


@pytest.mark.tier(4)
def test_wordpress_is_set_up_and_serves_its_first_post_on_every_host(cluster: Cluster) -> None:
    def fetch(host: str, path: str, *options: str) -> str:
        curl = ["curl", "-fsS", "--cacert", "/run/blog.pem", "--connect-to", f"::{host}:", *options]
        return eventually(lambda: cluster.lab.exec(SPARE, [*curl, f"https://blog.internal{path}"]), path).stdout

    for image in ("mariadb", "wordpress"):
        cluster.lab.load(image, "h1", "h2")
    with installed(cluster, "wordpress", ["wordpress_site", "wordpress_db"], "--domain", "blog.internal"):
        trusted = eventually(lambda: cluster.node("h1", "domain", "authority"), "the environment has an authority")
        cluster.lab.exec(SPARE, ["tee", "/run/blog.pem"], input=trusted)
        form = "weblog_title=Ranch&user_name=ada&admin_email=ada@example.org"
        assert "Success!" in fetch("h1", "/wp-admin/install.php?step=2", "-d", form)
        for host in ("h1", "h2"):
            assert re.search(r"(?s)<title>Ranch.*https://blog\.internal/.*Hello world!", fetch(host, "/"))
