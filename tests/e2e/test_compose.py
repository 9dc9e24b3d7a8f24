"""A compose file of today on real hosts: order, names, volumes, secrets, an upgrade that fails, and the way back."""

import subprocess
from collections.abc import Iterator

import pytest

from scripts.demolib.cluster import Cluster

pytestmark = pytest.mark.tier(4)

FILE = """
x-box: &box {image: "busybox:latest", init: true}
services:
  web:
    <<: *box
    command: [sh, -c, "${WEB:-cat /data/schema /run/secrets/token; wget -qO- my_db/ready; exec sleep 9999}"]
    volumes: ["data:/data:ro"]
    secrets: [token]
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    <<: *box
    command: sh -c 'wget -q database/ready && echo migrated > /data/schema'
    volumes: ["data:/data"]
    depends_on: {my_db: {condition: service_healthy}}
  my_db:
    <<: *box
    container_name: database
    tmpfs: /www
    command: sh -c 'sleep 1; echo answered > /www/ready; exec httpd -f -h /www'
    healthcheck: {test: "wget -qO- 127.0.0.1/ready", interval: 500ms, timeout: 10s, retries: 60}
volumes: {data: }
secrets: {token: {environment: TOKEN}}
"""


def compose(cluster: Cluster, words: str, *variables: str, check: bool = True) -> subprocess.CompletedProcess[str]:
    line = ["env", "TOKEN=first\n", *variables, "sh", "-c", f'printf %s "$0" | node compose -p blog -f - {words}', FILE]
    return cluster.lab.exec("h2", line, check=check, timeout=300)


@pytest.fixture
def blog(cluster: Cluster) -> Iterator[Cluster]:
    yield cluster
    cluster.node("h1", "stack", "rm", "blog", "--yes")
    for name in ("blog_token", "blog_token.r2"):
        cluster.node("h1", "secret", "rm", name, "--yes")


def test_file_runs_gets_a_new_secret_and_comes_back_from_a_bad_upgrade(blog: Cluster) -> None:
    compose(blog, "up -d")
    assert compose(blog, "logs web").stdout.splitlines() == [
        f"blog_web_1 | {each}" for each in ("migrated", "first", "answered")
    ]
    before = blog.find("blog_web_1")["id"]
    failed = compose(blog, "up -d --upgrade", "WEB=echo boom; exit 3", check=False)
    assert failed.returncode == 1
    assert all(each in failed.stderr for each in ("has crashed with exit code 3", "boom", "rolled back to release 1"))
    assert blog.find("blog_web_1")["id"] == before
    compose(blog, "up -d --rollback")
    assert blog.find("blog_web_1")["id"] == before
    compose(blog, "diff")
    assert compose(blog, "diff", "TOKEN=second\n", check=False).stdout == "~ secret blog_token: update\n"
    compose(blog, "up -d", "TOKEN=second\n")
    assert "| second" in compose(blog, "logs web").stdout
    compose(blog, "up -d --rollback")
    assert "| first" in compose(blog, "logs web").stdout
