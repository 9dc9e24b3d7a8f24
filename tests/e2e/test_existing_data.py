"""Data that the cluster's state does not know yet is not left behind, with real Docker, Compose and PostgreSQL.

Folders are in /var/lib, because each lab host has its own, also after a reboot.
"""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.labs import install_docker_compose, own_lab

pytestmark = pytest.mark.tier(4)

IMAGE = "postgres:17-alpine"
COMPOSE_FILE = """
services:
  db:
    image: postgres:17-alpine
    restart: always
    environment: {POSTGRES_HOST_AUTH_METHOD: trust, PGUSER: postgres}
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, start_period: 2m}
volumes: {data: {}}
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with own_lab("existing", 2) as lab:
        lab.load("postgres")
        cluster = Cluster(lab)
        cluster.start("h1")
        cluster.join("h2", "h1", cluster.node("h1", "token", "create", "-q").strip())
        yield cluster


@pytest.fixture(scope="module")
def docker_compose() -> Path:
    return install_docker_compose()


def shell(cluster: Cluster, host: str, script: str, *, check: bool = True) -> subprocess.CompletedProcess[str]:
    return cluster.lab.exec(host, ["bash", "-o", "pipefail", "-ec", script], check=check, timeout=200)


def write_project(cluster: Cluster, name: str, file: str) -> None:
    cluster.lab.exec("h2", ["sh", "-c", f"mkdir -p /run/{name}; cat >/run/{name}/compose.yaml"], input=file)


def test_project_of_docker_compose_is_adopted_with_its_data_and_can_go_back(
    cluster: Cluster, docker_compose: Path
) -> None:
    lab, theirs, ours = cluster.lab, f"cd /run/shop; {docker_compose}", "cd /run/shop; node compose"

    def running() -> list[str]:
        return shell(cluster, "h2", "docker ps --format '{{.Names}}'").stdout.split()

    def sql(container: str, statement: str) -> str:
        return lab.exec("h2", ["docker", "exec", container, "psql", "-Atc", statement]).stdout.strip()

    write_project(cluster, "shop", COMPOSE_FILE)
    shell(cluster, "h2", f"{theirs} up -d --wait")
    sql("shop-db-1", "CREATE TABLE rows AS SELECT 1 AS n")
    refused = shell(cluster, "h2", f"{ours} up -d", check=False)
    assert (refused.returncode, running(), cluster.docker_names("h1")) == (1, ["shop-db-1"], [])
    assert all(word in refused.stderr for word in ("shop-db-1", "shop_data", "--adopt"))
    shell(cluster, "h2", f"{ours} up -d --adopt --plan")
    assert running() == ["shop-db-1"]

    adopted = shell(cluster, "h2", f"{ours} up -d --adopt 2>&1").stdout
    assert (running(), "docker compose up -d --force-recreate" in adopted) == (["r-shop_db_1"], True)
    sql("r-shop_db_1", "INSERT INTO rows VALUES (2)")
    lab.kill("h2")
    lab.start("h2")
    cluster.start("h2")
    assert eventually(lambda: running() or None, "the database runs after a reboot") == ["r-shop_db_1"]

    write_project(cluster, "shop", COMPOSE_FILE)
    shell(cluster, "h2", f"{ours} stop; {theirs} up -d --force-recreate --wait")
    assert sql("shop-db-1", "SELECT sum(n) FROM rows") == "3"
    refused = shell(cluster, "h2", f"{ours} up -d --wait-timeout 30", check=False)
    assert (refused.returncode, running(), "shop-db-1" in refused.stderr) == (1, ["shop-db-1"], True)
    shell(cluster, "h2", f"{ours} up -d --adopt --here --upgrade")
    assert sql("r-shop_db_1", "SELECT sum(n) FROM rows") == "3"
    cluster.node("h1", "stack", "rm", "shop", "--yes")


def test_project_is_not_stopped_until_the_stack_would_get_its_data(cluster: Cluster, docker_compose: Path) -> None:
    def run(file: str, command: str) -> subprocess.CompletedProcess[str]:
        write_project(cluster, "my_shop", file)
        return shell(cluster, "h2", f"cd /run/my_shop; {command}", check=False)

    adopt = "node compose up -d --adopt"
    file = COMPOSE_FILE.replace("volumes: [", f"volumes: [{docker_compose.parent}/uploads:/uploads, ")
    named = file.replace("data: {}", "data: {name: my_shop_data}")
    assert "no host has containers" in run(file, adopt).stderr
    run(file, f"{docker_compose} up -d --wait").check_returncode()
    assert "`name: my_shop_data`" in run(file, f"{adopt} --here").stderr
    assert "run this with --here" in run(named, adopt).stderr
    shell(cluster, "h2", "docker exec my_shop-db-1 psql -c 'CREATE TABLE rows ()'")
    run(named, f"{adopt} --here").check_returncode()
    cluster.inside("h2", "my-shop_db_1", "psql", "-c", "TABLE rows")
    cluster.node("h1", "stack", "rm", "my-shop", "--yes")


@pytest.mark.parametrize(
    ("project", "mount", "named"),
    [
        ("old_shop", "data:", "old_shop_data"),
        ("wiki", "/var/lib/wiki:", "/var/lib/wiki"),
        ("notes", "", "/var/lib/postgresql/data"),
    ],
)
def test_plain_up_starts_no_second_database_beside_a_project(
    cluster: Cluster, docker_compose: Path, project: str, mount: str, named: str
) -> None:
    write_project(cluster, project, COMPOSE_FILE.replace("[data:", f"[{mount}"))
    shell(cluster, "h2", f"cd /run/{project}; {docker_compose} up -d --wait")
    try:
        refused = shell(cluster, "h2", f"cd /run/{project}; node compose up -d --wait-timeout 30", check=False)
        assert (refused.returncode, named in refused.stderr) == (1, True), refused.stderr
    finally:
        cluster.node("h1", "stack", "rm", project.replace("_", "-"), "--yes", check=False)
        shell(cluster, "h2", f"cd /run/{project}; {docker_compose} down -v")


def test_stopped_project_is_adopted_and_its_kept_containers_hinder_no_later_deployment(
    cluster: Cluster, docker_compose: Path
) -> None:
    file = COMPOSE_FILE.replace("[data:", "[/var/lib/forum:")
    proxy = "  proxy: {image: nginx:alpine, volumes: [/var/run/docker.sock:/var/run/docker.sock]}\nvolumes:"
    write_project(cluster, "forum", file.replace("\nvolumes:", f"\n{proxy}"))
    shell(cluster, "h1", "mkdir /var/lib/forum")
    shell(cluster, "h2", f"cd /run/forum; {docker_compose} up -d --wait db")
    shell(cluster, "h2", f"docker exec forum-db-1 psql -c 'CREATE TABLE rows ()'; cd /run/forum; {docker_compose} stop")
    refused = shell(cluster, "h2", "cd /run/forum; node compose up -d", check=False)
    assert (refused.returncode, "--adopt --here" in refused.stderr) == (1, True), refused.stderr
    write_project(cluster, "forum", file)
    shell(cluster, "h2", "cd /run/forum; node compose up -d --adopt --here")
    cluster.node("h1", "stack", "rm", "forum", "--yes")
    shell(cluster, "h2", "cd /run/forum; node compose up -d")
    cluster.inside("h2", "forum_db_1", "psql", "-c", "TABLE rows")
    cluster.node("h1", "stack", "rm", "forum", "--yes")


def test_volume_that_docker_compose_spells_differently_is_not_left_behind(
    cluster: Cluster, docker_compose: Path
) -> None:
    write_project(cluster, "big_shop", COMPOSE_FILE)
    shell(cluster, "h2", f"cd /run/big_shop; {docker_compose} up -d --wait")
    shell(cluster, "h2", "docker exec big_shop-db-1 psql -c 'CREATE TABLE rows ()'")
    shell(cluster, "h2", f"cd /run/big_shop; {docker_compose} down")
    refused = shell(cluster, "h2", "cd /run/big_shop; node compose up -d", check=False)
    assert (refused.returncode, "`name: big_shop_data`" in refused.stderr) == (1, True), refused.stderr
    write_project(cluster, "big_shop", COMPOSE_FILE.replace("data: {}", "data: {name: big_shop_data}"))
    shell(cluster, "h2", "cd /run/big_shop; node compose up -d")
    cluster.inside("h2", "big-shop_db_1", "psql", "-c", "TABLE rows")
    cluster.node("h1", "stack", "rm", "big-shop", "--yes")


def test_database_goes_to_its_folder_and_waits_for_the_server_that_runs_there(cluster: Cluster) -> None:
    options = "-e POSTGRES_HOST_AUTH_METHOD=trust -e PGUSER=postgres -v /var/lib/pg:/var/lib/postgresql/data"
    is_ready = "pg_isready -h 127.0.0.1 -q"
    shell(cluster, "h1", "mkdir /var/lib/pg")
    shell(cluster, "h2", f"docker run -d --name old {options} {IMAGE}")
    shell(cluster, "h2", f"until docker exec old {is_ready}; do sleep 1; done")
    shell(cluster, "h2", "docker exec old psql -c 'CREATE TABLE rows ()'")
    create = f"node service create pg/db {IMAGE} --create-stack {options} --wait-timeout 15"
    waiting = shell(cluster, "h1", create, check=False)
    assert (waiting.returncode, "old outside Corral writes to" in waiting.stderr) == (3, True), waiting.stderr
    shell(cluster, "h2", "docker stop old")
    shell(cluster, "h2", f"until docker exec r-pg_db_1 {is_ready}; do sleep 1; done")
    cluster.inside("h2", "pg_db_1", "psql", "-c", "TABLE rows")
    cluster.node("h1", "stack", "rm", "pg", "--yes")


@pytest.mark.parametrize(
    ("name", "mount"),
    [
        ("parent", "-v /var/lib/parent:/pg -e PGDATA=/pg/data"),
        ("system", "-v /var/lib:/host -e PGDATA=/host/system/data"),
        ("link", "-v /var/lib/link/alias:/var/lib/postgresql/data"),
        ("bound", "-v bound:/var/lib/postgresql/data"),
    ],
)
def test_database_waits_for_a_server_that_reaches_its_folder_another_way(
    cluster: Cluster, name: str, mount: str
) -> None:
    folder, options = f"/var/lib/{name}", "-e POSTGRES_HOST_AUTH_METHOD=trust -e PGUSER=postgres"
    shell(cluster, "h2", f"mkdir -p {folder}/data; ln -s data {folder}/alias")
    shell(cluster, "h2", f"docker volume create {name} -o type=none -o o=bind -o device={folder}/data")
    shell(cluster, "h2", f"docker tag {IMAGE} built; docker run -d --name {name} {options} {mount} built")
    shell(cluster, "h2", f"docker run -d --name {name}-backup -v {folder}:/all busybox sleep 999")
    shell(cluster, "h2", f"docker run -d --name {name}-other {options} -v {folder}:/dumps {IMAGE}")
    shell(cluster, "h2", f"until docker exec {name} pg_isready -h 127.0.0.1 -q; do sleep 1; done")
    create = f"node service create {name}/db {IMAGE} --create-stack {options} -v {folder}/data:/var/lib/postgresql/data"
    waiting = shell(cluster, "h1", f"{create} --wait-timeout 10", check=False)
    assert (waiting.returncode, f"{name} outside Corral writes to" in waiting.stderr) == (3, True), waiting.stderr
    shell(cluster, "h2", f"docker stop {name}")
    shell(cluster, "h2", f"until docker exec r-{name}_db_1 pg_isready -h 127.0.0.1 -q; do sleep 1; done")
    cluster.node("h1", "stack", "rm", name, "--yes")
    shell(cluster, "h2", f"docker rm -f {name}-backup {name}-other")


def test_no_label_lets_a_server_start_beside_a_foreign_one(cluster: Cluster) -> None:
    options = "-e POSTGRES_PASSWORD=a -v /var/lib/excused:/var/lib/postgresql/data"
    shell(cluster, "h2", f"docker run -d --name excused {options} {IMAGE}")
    labels = "--label corral.volumes=shared --label io.rancher.scheduler.affinity:host_label=corral.host=h2"
    try:
        create = f"node service create excused/db {IMAGE} --create-stack {options} {labels} --wait-timeout 10"
        refused = shell(cluster, "h2", create, check=False)
        assert (refused.returncode != 0, "excused outside Corral writes" in refused.stderr) == (True, True), (
            refused.stderr
        )
        shell(cluster, "h2", "docker rm -f excused")
        eventually(lambda: "r-excused_db_1" in cluster.docker_names("h2"), "it starts when the other has gone")
    finally:
        cluster.node("h1", "stack", "rm", "excused", "--yes", check=False)
        shell(cluster, "h2", "docker rm -f excused", check=False)


def test_unknown_program_waits_for_a_server_within_a_system_folder_that_it_mounts(cluster: Cluster) -> None:
    options = "-e POSTGRES_PASSWORD=a -v /var/lib/inner:/var/lib/postgresql/data"
    shell(cluster, "h2", f"docker run -d --name inner {options} {IMAGE}")
    create = "node service create wide/app nginx:1.8-alpine --create-stack -v /var/lib:/host --wait-timeout 30"
    try:
        rule = "io.rancher.scheduler.affinity:host_label=corral.host=h2"
        refused = shell(cluster, "h2", f"{create} --label {rule}", check=False)
        assert (refused.returncode != 0, "inner outside Corral" in refused.stderr) == (True, True), refused.stderr
    finally:
        cluster.node("h1", "stack", "rm", "wide", "--yes", check=False)
        shell(cluster, "h2", "docker rm -f inner")


@pytest.mark.parametrize(
    "command",
    [
        "-- sh /host/start.sh",
        "-v own:/var/lib/postgresql/data -- sh -c 'sh /host/start.sh && exec postgres'",
        "-v own:/var/lib/postgresql/data -- postgres -c data_directory=/host/first",
    ],
    ids=["script", "script-before-server", "option"],
)
def test_no_second_server_starts_through_an_enclosing_mount(cluster: Cluster, command: str) -> None:
    shell(cluster, "h2", "echo 'PGDATA=/host/first exec docker-entrypoint.sh postgres' >/var/lib/start.sh")
    rule = "--label io.rancher.scheduler.affinity:host_label=corral.host=h2"
    create = f"node service create --create-stack -e POSTGRES_PASSWORD=a --wait-timeout 30 {rule}"
    try:
        shell(cluster, "h2", f"{create} two/a {IMAGE} -v /var/lib/first:/var/lib/postgresql/data")
        second = shell(cluster, "h2", f"{create} two/b {IMAGE} -v /var/lib:/host {command}", check=False)
        assert (second.returncode, "a second server corrupts" in second.stderr) == (1, True), second.stderr
    finally:
        cluster.node("h1", "stack", "rm", "two", "--yes", check=False)


SECOND_SERVERS = {
    "symlink": f"image: {IMAGE}, volumes: ['/var/lib/to-real:/var/lib/postgresql/data']",
    "bound": f"image: {IMAGE}, volumes: ['bound:/var/lib/postgresql/data']",
    "sidekick": f"image: {IMAGE}, volumes_from: [a]",
    "derived": "image: derived, volumes: ['/var/lib/real:/pg']",
    "labelled": f"image: {IMAGE}, volumes: ['bound:/var/lib/postgresql/data'], labels: [corral.volumes=shared]",
}


@pytest.mark.parametrize("name", SECOND_SERVERS)
def test_no_second_server_starts_where_only_the_host_can_tell(cluster: Cluster, name: str) -> None:
    changes = "-c 'ENV PGDATA=/pg' -c 'CMD p=postgres; exec docker-entrypoint.sh $p'"
    shell(cluster, "h2", f"docker create --name base {IMAGE}; docker commit {changes} base derived; docker rm -v base")
    shell(cluster, "h2", "mkdir -p /var/lib/real; ln -sfn real /var/lib/to-real")
    common = "environment: {POSTGRES_PASSWORD: a}"
    file = f"""
        services:
          a: {{image: {IMAGE}, volumes: ['/var/lib/real:/var/lib/postgresql/data'], {common}}}
          b: {{{SECOND_SERVERS[name]}, {common}}}
        volumes: {{bound: {{driver_opts: {{type: none, o: bind, device: /var/lib/real}}}}}}
    """
    write_project(cluster, name, file)
    try:
        result = shell(cluster, "h2", f"cd /run/{name}; node compose up -d --here", check=False)
        assert (result.returncode, "a second server corrupts" in result.stderr) == (1, True), result.stderr
        assert len(shell(cluster, "h2", f"docker ps -q --filter name={name}_").stdout.split()) == 1
    finally:
        cluster.node("h1", "stack", "rm", name, "--yes", check=False)
        shell(cluster, "h2", "find /var/lib/real -mindepth 1 -delete")


def test_server_waits_for_a_script_that_reaches_its_data_through_a_bind_mount_of_the_host(cluster: Cluster) -> None:
    shell(cluster, "h2", "cd /var/lib; mkdir -p 'early/p g' alias; mount --bind early alias")
    create = "node service create --create-stack -e POSTGRES_PASSWORD=a"
    try:
        shell(cluster, "h2", f"{create} early/script {IMAGE} -v /var/lib/alias:/all -- nice sleep 600")
        mount = "'/var/lib/early/p g:/var/lib/postgresql/data'"
        result = shell(cluster, "h2", f"{create} early/db {IMAGE} -v {mount} --wait-timeout 15", check=False)
        assert (result.returncode != 0, "early_script_1 may be serving" in result.stderr) == (True, True), result.stderr
    finally:
        cluster.node("h1", "stack", "rm", "early", "--yes", check=False)
        shell(cluster, "h2", "umount -l /var/lib/alias")


def test_second_server_that_docker_starts_is_a_problem_until_it_stops(cluster: Cluster) -> None:
    def problems() -> str:
        return shell(cluster, "h1", "node problems", check=False).stdout

    write_project(cluster, "habit", COMPOSE_FILE)
    try:
        shell(cluster, "h2", "cd /run/habit; node compose up -d --here")
        shell(cluster, "h2", f"docker run -d --name apart -e POSTGRES_PASSWORD=a {IMAGE}")
        shell(cluster, "h2", f"docker run -d --name manual -v habit_data:/pg -e PGDATA=/pg {IMAGE}")
        eventually(lambda: "backup: manual and r-habit_db_1\n" in problems(), "the alarm names both", timeout=60)
        shell(cluster, "h2", "docker rm -fv manual")
        eventually(lambda: "TWO DATABASE SERVERS" not in problems(), "the alarm ends", timeout=60)
    finally:
        cluster.node("h1", "stack", "rm", "habit", "--yes", check=False)
        shell(cluster, "h2", "docker rm -fv manual apart", check=False)


def test_second_server_is_held_back_whatever_the_images_and_commands_of_both_are_called(cluster: Cluster) -> None:
    options = "-e POSTGRES_HOST_AUTH_METHOD=trust -e PGUSER=postgres"
    script = "export PGDATA=/pg/data; exec docker-entrypoint.sh postgres"
    shell(cluster, "h2", f"mkdir -p /var/lib/own/pg; echo '{script}' >/var/lib/own/pg/run; docker tag {IMAGE} own")
    shell(cluster, "h2", f"docker run -d --name own {options} -v /var/lib/own/pg:/pg own sh /pg/run")
    shell(cluster, "h2", "until docker exec own pg_isready -h 127.0.0.1 -q; do sleep 1; done")
    create = f"node service create own/db own --create-stack {options} -v /var/lib/own:/all -e PGDATA=/all/pg/data"
    try:
        waiting = shell(cluster, "h2", f"{create} --wait-timeout 10", check=False)
        assert (waiting.returncode, "own outside Corral writes to" in waiting.stderr) == (3, True), waiting.stderr
    finally:
        cluster.node("h1", "stack", "rm", "own", "--yes")
        shell(cluster, "h2", "docker rm -f own")


def test_adoption_leaves_no_data_of_a_renamed_service_or_a_dropped_mount_behind(
    cluster: Cluster, docker_compose: Path
) -> None:
    web = "  web: {image: nginx:1.8-alpine, volumes: [/var/lib/crm:/uploads]}\nvolumes:"
    file = COMPOSE_FILE.replace("[data:", "[").replace("\nvolumes:", f"\n{web}")
    write_project(cluster, "crm", file)
    shell(cluster, "h2", f"cd /run/crm; {docker_compose} up -d --wait")
    renamed, adopt = file.replace("  db:", "  database:"), "cd /run/crm; node compose up -d --adopt --here"
    try:
        dropped = file.replace("/var/lib/crm:/uploads", "")
        for changed, services, named in ((renamed, "", "crm-db-1"), (dropped, "web", "/uploads")):
            write_project(cluster, "crm", changed)
            for option in ("--plan", ""):
                refused = shell(cluster, "h2", f"{adopt} {option} {services}", check=False)
                assert (refused.returncode, named in refused.stderr) == (1, True), refused.stderr
        write_project(cluster, "crm", file)
        split = shell(cluster, "h2", f"{adopt} web", check=False)
        assert (split.returncode != 0, "keeps running crm-db-1" in split.stderr) == (True, True), split.stderr
        shell(cluster, "h2", f"{adopt} web --yes")
        assert "crm-db-1" in shell(cluster, "h2", "cd /run/crm; node compose up -d", check=False).stderr
        running = shell(cluster, "h2", "docker ps -f name=crm --format '{{.Names}}'").stdout.split()
        assert sorted(running) == ["crm-db-1", "r-crm_web_1"]
        write_project(cluster, "crm", renamed)
        refused = shell(cluster, "h2", "docker stop crm-db-1; cd /run/crm; node compose up -d --here", check=False)
        assert (refused.returncode, "crm-db-1" in refused.stderr) == (1, True), refused.stderr
    finally:
        cluster.node("h1", "stack", "rm", "crm", "--yes", check=False)
        shell(cluster, "h2", f"cd /run/crm; {docker_compose} down -v --remove-orphans")


@pytest.mark.parametrize(
    "other",
    [f"-e POSTGRES_PASSWORD=a -v /var/lib/apps/pg:/var/lib/postgresql/data {IMAGE}", "-tv /var/lib/apps:/a busybox"],
    ids=["database", "writer"],
)
def test_adoption_stops_nothing_whose_successor_would_wait(cluster: Cluster, docker_compose: Path, other: str) -> None:
    file = "services: {browser: {image: nginx:1.8-alpine, volumes: [/var/lib/apps:/srv]}}"
    adopt = "cd /run/files; node compose up -d --adopt --here --wait-timeout 30"
    write_project(cluster, "files", file)
    shell(cluster, "h2", f"docker run -d --name neighbour {other}; cd /run/files; {docker_compose} up -d")
    try:
        refused = shell(cluster, "h2", adopt, check=False)
        assert (refused.returncode, "neighbour" in refused.stderr) == (1, True), refused.stderr
        shell(cluster, "h2", "docker exec files-browser-1 true")
        write_project(cluster, "files", file.replace("volumes:", "labels: [corral.volumes=shared], volumes:"))
        shell(cluster, "h2", adopt)
    finally:
        cluster.node("h1", "stack", "rm", "files", "--yes", check=False)
        shell(cluster, "h2", f"docker rm -f neighbour; cd /run/files; {docker_compose} down")


def test_adoption_names_all_that_it_would_harm_and_its_advice_saves_the_database(
    cluster: Cluster, docker_compose: Path
) -> None:
    def run(file: str, command: str, status: int = 0) -> str:
        write_project(cluster, "todo", file)
        done = shell(cluster, "h2", f"cd /run/todo; {command} 2>&1", check=False)
        assert done.returncode == status, done.stdout
        return done.stdout

    web = "  web: {image: nginx:1.8-alpine, volumes: [/modules], depends_on: {db: {condition: service_healthy}}}"
    named = COMPOSE_FILE.replace("\nvolumes:", f"\n{web}\n  seed: {{image: busybox}}\nvolumes:")
    anonymous, adopt = named.replace("[data:", "["), "node compose up -d --adopt"
    run(anonymous, f"{docker_compose} up -d; docker exec todo-db-1 psql -c 'CREATE TABLE rows ()'")
    refusal = run(anonymous, adopt, 1)
    assert ("/modules of todo-web-1" in refusal, "/data of todo-db-1" in refusal) == (True, True)
    [volume] = re.findall(r"todo-db-1.*copy the volume (\w+)", refusal)
    copy = f"docker run --rm -v {volume}:/from -v todo_data:/to busybox cp -a /from/. /to"
    run(named, f"docker stop todo-db-1; {copy}; {docker_compose} up -d")
    assert "todo-seed-1 on h2 has completed" in run(named, f"{adopt} --abandon-data todo-web-1", 1)
    declared = named.replace("busybox", 'busybox, restart: "no"')
    assert re.findall(r"leaving behind (\S+)", run(declared, f"{adopt} --abandon-data todo-web-1")) == ["/modules"]
    cluster.inside("h2", "todo_db_1", "psql", "-c", "TABLE rows")
    run(declared.replace("\nvolumes:", "\n  later: {image: nginx:1.8-alpine}\nvolumes:"), "node compose up -d")
    run(declared, f"{docker_compose} rm --force")
    cluster.inside("h2", "todo_db_1", "psql", "-c", "TABLE rows")
    cluster.node("h1", "stack", "rm", "todo", "--yes")


def test_adoption_on_one_host_names_the_data_of_the_project_on_another(cluster: Cluster, docker_compose: Path) -> None:
    file = "{services: {db: {image: nginx:1.8-alpine, volumes: [files:/files]}}, volumes: {files: {}}}"
    enter = f"mkdir -p /run/split; cd /run/split; echo '{file}' >compose.yaml"
    adopt = f"{enter}; node compose up -d --adopt --here --yes"
    for host, verb in (("h1", "up -d"), ("h2", "create")):
        shell(cluster, host, f"{enter}; {docker_compose} {verb}")
    try:
        refused = shell(cluster, "h2", adopt, check=False)
        assert (refused.returncode, "split-db-1 on h1" in refused.stderr) == (1, True), refused.stderr
        said = shell(cluster, "h2", f"{adopt} --abandon-data split-db-1 2>&1").stdout
        assert "leaving behind /files of split-db-1 on h1" in said
    finally:
        cluster.node("h1", "stack", "rm", "split", "--yes", check=False)
        shell(cluster, "h1", "docker rm -f split-db-1")


def test_up_after_an_adoption_that_was_cut_short_starts_on_the_data(cluster: Cluster, docker_compose: Path) -> None:
    write_project(cluster, "cut", COMPOSE_FILE)
    create = "docker exec cut-db-1 psql -c 'CREATE TABLE rows ()'"
    shell(cluster, "h2", f"cd /run/cut; {docker_compose} up -d --wait; {create}; {docker_compose} stop")
    kill = "{ grep -q 'are kept'; kill -9 $!; } <log"
    shell(cluster, "h2", f"cd /run/cut; mkfifo log; node compose up -d --adopt >log 2>&1 & {kill}; rm log")
    [stack] = (row["id"] for row in cluster.rows("h2", "environments") if row["name"] == "cut")
    assert [row["state"] for row in cluster.rows("h2", "services") if row["environmentId"] == stack] == ["inactive"]
    shell(cluster, "h2", "cd /run/cut; node compose up -d")
    cluster.inside("h2", "cut_db_1", "psql", "-c", "TABLE rows")
    cluster.node("h1", "stack", "rm", "cut", "--yes")


@contextmanager
def only_in_a_registry(cluster: Cluster, image: str) -> Iterator[str]:
    """Serve an image from a registry on h1, and yield its name there, which no host has."""
    config = "{version: 0.1, storage: {inmemory: {}}, http: {addr: '127.0.0.1:5000'}}"
    serve = ["sh", "-c", f'echo "{config}" >/run/registry.yml; exec docker-registry serve /run/registry.yml']
    registry, name = cluster.lab.spawn("h1", serve, cluster.lab.log_path("h1", "registry")), "127.0.0.1:5000/app"
    try:
        eventually(lambda: "listening on" in registry.output(), "the registry listens")
        shell(cluster, "h1", f"docker tag {image} {name}; docker push {name}; docker rmi {name}")
        yield name
    finally:
        registry.kill()
        registry.wait(10)


def test_host_that_is_down_is_not_taken_for_one_without_the_data(cluster: Cluster, docker_compose: Path) -> None:
    create = (
        f"node service create away/db {IMAGE} --create-stack -e POSTGRES_PASSWORD=a -v away:/var/lib/postgresql/data"
    )

    def deploy(stack: str, image: str) -> str:
        file = f"services: {{app: {{image: {image}}}}}"
        return f"mkdir -p /run/{stack}; cd /run/{stack}; echo '{file}' >compose.yaml; node compose up -d"

    cluster.node("h1", "host", "deactivate", "h2")
    cluster.end("h2")
    photos = deploy("photos", f"{IMAGE}, environment: [POSTGRES_PASSWORD=a]")
    try:
        shell(cluster, "h2", f"docker volume create away; {photos.replace('node compose', str(docker_compose))}")
        eventually(lambda: "reconnecting" in str(cluster.rows("h1", "hosts")), "h2 is down", timeout=90)
        outcomes = [shell(cluster, "h1", each, check=False) for each in (f"{create} --wait-timeout 5", photos)]
        assert [(each.returncode, "no answer from h2" in each.stderr) for each in outcomes] == [(3, True), (1, True)]
        shell(cluster, "h1", deploy("other", "nginx:1.8-alpine"))
        one_host = deploy("near", "nginx:1.8-alpine, pid: host}, web: {image: nginx:1.8-alpine")
        assert "data of near" in shell(cluster, "h1", one_host, check=False).stderr
        adopt = f"cd /run/other; {docker_compose} -p half create; node compose -p half up -d --adopt --here"
        assert "on h2, which is down" in shell(cluster, "h1", f"{adopt} 2>&1 && exit 1; true").stdout
        label = "node host label h2 corral.data-search"
        cluster.node("h1", "service", "stop", "away/db")  # The label would end its wait.
        shell(cluster, "h1", f"{label}=optional; {adopt} --plan; {label}-")
        cluster.node("h1", "service", "start", "away/db", "--no-wait")
    finally:
        cluster.node("h1", "host", "activate", "h2", "--no-wait")
        cluster.start("h2")
    eventually(lambda: "r-away_db_1" in cluster.docker_names("h2"), "the service has waited for its data", timeout=90)
    for stack in ("away", "photos", "other"):
        cluster.node("h1", "stack", "rm", stack, "--yes", check=False)


def test_folder_of_a_running_project_is_neither_copied_nor_left_behind(cluster: Cluster, docker_compose: Path) -> None:
    file, folder = COMPOSE_FILE.replace("[data:", "[./pgdata:"), "/var/lib/blog"
    for host in ("h1", "h2"):
        cluster.lab.exec(host, ["sh", "-c", f"mkdir -p {folder}; cat >{folder}/compose.yaml"], input=file)
    shell(cluster, "h2", f"cd {folder}; {docker_compose} up -d --wait")
    shell(cluster, "h2", "docker exec blog-db-1 psql -c 'CREATE TABLE rows ()'")
    for host in ("h1", "h2"):
        refused = shell(cluster, host, f"cd {folder}; node compose up -d", check=False)
        assert (refused.returncode, "--here" in refused.stderr) == (1, True), refused.stderr
    shell(cluster, "h2", f"cd {folder}; node compose up -d --adopt --here")
    cluster.inside("h2", "blog_db_1", "psql", "-c", "TABLE rows")
    cluster.node("h1", "stack", "rm", "blog", "--yes")


def test_drain_keeps_a_container_that_writes_its_first_data_when_it_stops(cluster: Cluster) -> None:
    snapshot = "/var/lib/postgresql/data/snapshot"  # In the image's VOLUME.
    scripts = {"saves": f"trap 'echo saved >{snapshot}; exit' INT TERM", "plain": "trap exit INT TERM"}
    cluster.node("h1", "host", "deactivate", "h1")
    cluster.node("h1", "stack", "create", "late")
    for name, script in scripts.items():
        cluster.node("h1", "service", "create", f"late/{name}", IMAGE, "--", "sh", "-c", f"{script}; sleep 9999 & wait")
    redis = ("redis:alpine", "-v", "/data", "--", "redis-server", "--dir", "/data", "--save", "3600 1")
    cluster.node("h1", "service", "create", "late/redis", *redis)
    cluster.inside("h2", "late_redis_1", "redis-cli", "set", "key", "kept")
    cluster.node("h1", "host", "activate", "h1")
    cluster.node("h1", "host", "drain", "h2", check=False)

    def has_settled() -> bool:
        names = [{name for name in cluster.docker_names(host) if "late" in name} for host in ("h1", "h2")]
        return names == [{"r-late_plain_1"}, {"r-late_saves_1", "r-late_redis_1"}]

    try:
        eventually(has_settled, "only the container without data has moved", timeout=30)
        assert cluster.inside("h2", "late_saves_1", "cat", snapshot).stdout == "saved\n"
        assert cluster.inside("h2", "late_redis_1", "redis-cli", "get", "key").stdout == "kept\n"
        # Docker rounds `until` down to whole seconds, so it must lie in the future.
        events = "docker events --since 10m --until=-2s --filter event=start --format {{.Actor.Attributes.name}}"
        started = cluster.lab.exec("h1", events.split()).stdout.split()
        assert [name for name in started if "late" in name] == ["r-late_plain_1"], "no empty replacement has served"
    finally:
        cluster.node("h1", "host", "activate", "h2")
        cluster.node("h1", "stack", "rm", "late", "--yes")
