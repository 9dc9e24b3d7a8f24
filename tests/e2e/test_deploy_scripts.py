"""What deploy scripts ask of `node compose`, on two real hosts with BuildKit."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

APP = """
services:
  web: {build: {context: ., secrets: [token]}, init: true}
  tool: {image: busybox, profiles: [tools], command: [echo, tool]}
secrets: {token: {environment: TOKEN}}
"""
DOCKERFILE = """
FROM busybox:latest
RUN --mount=type=secret,id=token wc -c </run/secrets/token >/length
COPY page /
CMD ["sleep", "9999"]
"""
VPN = """
services:
  vpn:
    image: busybox
    init: true
    command: sh -c 'sleep 4; touch /tmp/up; exec httpd -f -p 81 -h /tmp'
    healthcheck: {test: [CMD, ls, /tmp/up], interval: 1s, retries: 30}
  app:
    image: busybox
    init: true
    command: sh -c 'wget -qO /dev/null 127.0.0.1:81/up && echo in time || echo too early; exec sleep 9999'
    network_mode: service:vpn
    depends_on: {vpn: {condition: service_healthy, restart: true}}
"""
DATABASE = """
services:
  db: {image: "postgres:%s", volumes: ["%s"], environment: {POSTGRES_HOST_AUTH_METHOD: trust}}
  web: {image: busybox, init: true, command: sleep 9999, depends_on: [db]}
volumes: {db: {}, db18: {}}
"""
GUIDE = Path(__file__).parents[2] / "docs/guides/postgres-upgrade.md"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with own_lab("scripts", 2, engines=["trixie", "machine"]) as lab:
        lab.load("postgres", "h1")
        made = Cluster(lab)
        made.start("h1")
        made.join("h2", "h1", made.node("h1", "token", "create", "-q").strip())
        yield made


def shell(cluster: Cluster, project: str, script: str, files: dict[str, str] | None = None) -> str:
    cluster.lab.exec("h1", ["mkdir", "-p", f"/run/{project}"])
    for name, text in (files or {}).items():
        cluster.lab.exec("h1", ["tee", f"/run/{project}/{name}"], input=text)
    argv = ["bash", "-ec", f"cd /run/{project}; export TOKEN=hunter2\n{script}"]
    return cluster.lab.exec("h1", argv, input="", timeout=200).stdout


def test_build_with_a_secret_run_scale_copy_and_detach(cluster: Cluster) -> None:
    files = {"compose.yaml": APP, "Dockerfile": DOCKERFILE, "page": "old"}
    assert shell(cluster, "app", "node compose run --rm web cat /length /page", files) == "7\nold"
    shell(cluster, "app", "node compose up -d --scale web=2")
    assert "-amd64" in cluster.lab.exec("h2", ["docker", "images"]).stdout.replace("-arm64", "-amd64")
    script = "node compose run --rm --build web cat /page; node compose exec web cat /page; node compose run --rm tool"
    assert shell(cluster, "app", script, {"page": "new"}) == "newoldtool\n"
    script = "node compose cp page web:/copy; node compose cp --index 2 web:/copy back; cat back"
    assert shell(cluster, "app", script) == "new"
    shell(cluster, "app", "node compose exec -d web sh -c 'sleep 2; touch /late; exec sleep 9999'")
    eventually(lambda: "late" in shell(cluster, "app", "node compose exec web ls /"), "the detached command goes on")


def test_run_sees_changed_files_before_they_are_deployed(cluster: Cluster) -> None:
    file = "services: {web: {image: busybox, init: true, command: sleep 9999, volumes: ['./a:/a:ro', './b:/b']}}"
    script = "echo $v >a/page; echo $v >b/page; node compose run --rm web cat /a/page /b/page; node compose up -d"
    script = f"mkdir a b; for v in 1 2; do {script}; done; node compose exec web cat /a/page /b/page"
    assert shell(cluster, "paths", script, {"compose.yaml": file}).split() == list("112222")


def test_sidekick_starts_when_the_provider_of_its_network_is_healthy(cluster: Cluster) -> None:
    said = shell(cluster, "tunnel", "node compose up -d 2>&1; node compose logs", {"compose.yaml": VPN})
    assert ("in time" in said, "too early" in said, "WARN" in said) == (True, False, False)


def test_guide_moves_postgres_to_another_major_version(cluster: Cluster) -> None:
    """Both tags are the lab's one PostgreSQL; the second has the paths of version 18."""
    made = "docker commit -c 'ENV PGDATA=/var/lib/postgresql/18/docker' $(docker create postgres:15) postgres:18"
    old, sql = "db:/var/lib/postgresql/data", "node compose exec -T db psql -h 127.0.0.1 -U postgres -Atc"
    script = f"docker tag postgres:17-alpine postgres:15; {made}; node compose up -d --on h1"
    shell(cluster, "shop", script, {"compose.yaml": DATABASE % (15, old)})
    shell(cluster, "shop", f"until {sql} 'CREATE TABLE rows AS SELECT 7'; do sleep 1; done")
    files = {"compose.yaml": DATABASE % (18, old)}
    eventually(lambda: GUIDE.name in shell(cluster, "shop", "node compose up --plan 2>&1 || true", files), "refusal")
    dump, restore = re.findall(r"```sh\n(.*?)```", GUIDE.read_text(), re.DOTALL)
    assert "dump complete" in shell(cluster, "shop", dump)
    shell(cluster, "shop", restore, {"compose.yaml": DATABASE % (18, "db18:/var/lib/postgresql")})
    assert (
        shell(cluster, "shop", f"{sql} 'TABLE rows'; {sql} 'SHOW data_directory'")
        == "7\n/var/lib/postgresql/18/docker\n"
    )
