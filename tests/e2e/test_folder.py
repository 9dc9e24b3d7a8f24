"""A project's files reach other hosts, follow its releases, and never replace data.

The project is in /run of h1, which runs no containers; hosts of the lab do not share that folder.
"""

import json
from collections.abc import Callable, Iterator

import pytest

from scripts.demolib.cluster import Cluster
from tests.e2e.test_database import cluster as cluster

pytestmark = pytest.mark.tier(4)

Shell = Callable[[str], str]
IDLE = {"image": "busybox:latest", "command": ["pause"], "stop_grace_period": "1s"}
UP, WEB = "node compose up -d >&2", "node compose exec -T web"


@pytest.fixture
def run(cluster: Cluster) -> Iterator[Shell]:
    """A shell in the project's folder, with a key that has no privileges on hosts."""
    key = json.loads(cluster.node("h1", "apikey", "create", "member", "--env", "Default", "--json"))
    keys = f"RANCHER_ACCESS_KEY={key['publicValue']} RANCHER_SECRET_KEY={key['secretValue']}"

    def run(line: str) -> str:
        script = f"export {keys} RANCHER_URL=http://h1:8080; mkdir -p /run/ann/shop; cd /run/ann/shop; {line}"
        return cluster.lab.exec("h1", ["sh", "-ec", script], timeout=200).stdout.strip()

    yield run
    run("node compose down -v --yes; node stack rm shop --yes; rm -r /run/ann")
    assert "shop_" not in cluster.node("h1", "volume", "ls")


def describe(run: Shell, **services: object) -> None:
    run(f"echo '{json.dumps({'services': services})}' > compose.yaml")


def volume_of(run: Shell, path: str) -> str:
    return run(f"node volume ls | grep -o 'shop_{path}[.][0-9a-f]*' | head -1")


def test_database_keeps_its_rows_from_another_checkout(run: Shell) -> None:
    server = {
        "image": "postgres:17-alpine",
        "environment": {"POSTGRES_HOST_AUTH_METHOD": "trust", "PGUSER": "postgres"},
        "volumes": ["./pgdata:/var/lib/postgresql/data", "./initdb:/docker-entrypoint-initdb.d"],
        "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "1s", "start_period": "2m"},
    }
    describe(run, db=server)
    sql = "node compose exec -T db psql -Atc"
    run("mkdir initdb; (echo 'CREATE TABLE t (n int); COPY t FROM stdin;'; seq 200000) > initdb/dump.sql")
    run(f"{UP}; {sql} 'INSERT INTO t VALUES (0)'")
    run("mkdir ../bob; cp -r . ../bob/shop; cd ../bob/shop; chown -R 1001 .; chmod -R g+w .; node compose diff")
    said = run("cd ../bob/shop; mkdir pgdata; echo 9 > pgdata/stale; node compose up -d 2>&1 || echo refused")
    assert "are not applied to /var/lib/postgresql/data" in said
    assert said.endswith("refused")
    assert run(f"{UP}; {sql} 'SELECT count(*) FROM t'") == "200001"


def test_files_follow_releases_and_moves_and_keep_what_was_written(cluster: Cluster, run: Shell) -> None:
    mounts = ["./app.conf:/app.conf", "./conf:/conf", "./app.db:/app.db", "./site:/site:ro", "./site/up:/up"]
    describe(run, web=IDLE | {"user": "nobody", "volumes": [*mounts, "./large:/large:ro"]})
    edit, show = "| tee app.conf conf/a site/a", f"{WEB} cat /app.conf /conf/a /site/link /app.db /conf/b /site/up/c"
    run(f"mkdir conf site; touch app.db; ln -s a site/link; seq 200000 | tee large > conf/large; echo 1 {edit}; {UP}")
    run(f"{WEB} sh -ec 'echo x | tee /app.db /conf/b /up/c; cmp /large /conf/large; ! touch /site/x'")
    home = cluster.host_of(cluster.find("shop_web_1"))
    cluster.node("h1", "volume", "move", volume_of(run, "conf"), other := "h2" if home == "h3" else "h3", "--yes")
    assert cluster.host_of(cluster.find("shop_web_1")) == other
    run(f"echo 2 {edit}; {UP}")
    assert run(show).split() == [*"222xxx"]
    run("node stack rollback shop --yes")
    assert run(show).split() == [*"111xxx"]
    run(f"{UP} --upgrade; {UP} --rollback")
    assert run(show).split() == [*"111xxx"]
    assert "a container has written it" in run("echo new > app.db; ! node compose up -d 2>&1")
    assert run(show).split() == [*"222xxx"]


def test_replicas_share_a_file_and_a_link_in_its_volume_leads_nowhere(run: Shell) -> None:
    describe(run, web=IDLE | {"volumes": ["./app.conf:/app.conf"]})
    run(f"echo 1 > app.conf; {UP}; node compose scale web=2; echo 2 > app.conf; {UP}")
    run(f"{WEB} sh -ec 'cd /.corral/*; ln -sf /etc/passwd file'")
    assert run(f"{WEB} cat /app.conf") == "2"
    assert "something else in the place" in run("node compose stop; ! node compose start -d --wait-timeout 5 2>&1")


def test_inherited_file_is_restored_from_a_backup(cluster: Cluster, run: Shell) -> None:
    describe(run, web=IDLE | {"volumes_from": ["lender"]}, lender=IDLE | {"volumes": ["./app.db:/app.db"]})
    run(f"echo 1 > app.db; {UP}; {WEB} sh -c 'echo 2 >> /app.db'")
    cluster.node("h1", "volume", "backup", volume := volume_of(run, "app.db"))
    run(f"{WEB} sh -c 'echo 3 >> /app.db'")
    cluster.node("h1", "volume", "restore", volume, "--yes")
    assert run(f"{UP}; {WEB} cat /app.db").split() == ["1", "2"]
    cluster.node("h1", "volume", "rm", run("node volume ls | grep -o 'shop_app.db[^ ]*before[^ ]*'"), "--yes")


@pytest.mark.parametrize("mount", ["./conf/a:/conf/a", "./conf:/conf"])
def test_typo_goes_back_by_itself_for_all_that_share_the_path(run: Shell, mount: str) -> None:
    reader = IDLE | {"volumes": [mount]}
    describe(run, web=reader | {"command": ["sh", "-c", "grep good /conf/a && exec pause"]}, other=reader)
    run(f"mkdir conf; echo good > conf/a; {UP}")
    assert "rolled back to release 1\n" in run("echo typo > conf/a; ! node compose up -d 2>&1")
    assert run(f"{WEB} cat /conf/a; node compose exec -T other cat /conf/a").split() == ["good", "good"]


def test_rollback_names_the_container_that_a_failed_job_has_left_with_new_files(run: Shell) -> None:
    reader = IDLE | {"volumes": ["./conf:/conf"]}
    job = reader | {"command": ["grep", "good", "/conf/a"], "restart": "no"}
    describe(run, job=job, web=reader | {"depends_on": {"job": {"condition": "service_completed_successfully"}}})
    run(f"mkdir conf; echo good > conf/a; {UP}")
    said = run("echo typo > conf/a; ! node compose up -d 2>&1")
    assert run(f"{WEB} cat /conf/a") == "typo"
    assert "not back: web: another container has put its version of the project's files at /conf" in said
    assert run(f"node service restart shop/web >&2; {WEB} cat /conf/a") == "good"
    assert "another container" not in run("echo good > conf/a; node compose up -d 2>&1")


def test_files_outlast_a_prune_and_a_restore(cluster: Cluster, run: Shell) -> None:
    describe(run, web=IDLE | {"volumes": ["./app.conf:/app.conf", "./conf:/conf", "./large:/large:ro"]})
    run(f"mkdir conf; seq 200000 | tee large > conf/large; echo 1 | tee app.conf conf/a; {UP}")
    show = f"{WEB} sh -ec 'cmp /large /conf/large; cat /app.conf /conf/a /conf/b'"
    run(f"{WEB} sh -c 'echo x > /conf/b'")
    cluster.node("h1", "volume", "backup", "shop")
    run(f"echo 2 | tee app.conf conf/a; {UP}; {WEB} sh -c 'echo y > /conf/b'")
    prune = "docker system prune -f --volumes; docker images -q '*/shop/files' | xargs docker rmi -f"
    cluster.lab.exec(cluster.host_of(cluster.find("shop_web_1")), ["sh", "-ec", prune])
    assert run(f"node service restart shop/web >&2; {show}").split() == [*"22y"]
    cluster.node("h1", "volume", "restore", volume_of(run, "conf"), "--yes")
    assert run(f"{UP}; {show}").split() == [*"22x"]
    assert run(f"{UP} --force-recreate; {show}").split() == [*"22x"]
    cluster.node("h1", "volume", "rm", *run("node volume ls | grep -o 'shop_[^ ]*before[^ ]*'").split(), "--yes")


def test_private_files_are_readable_by_each_user_who_mounts_them(run: Shell) -> None:
    copies = [f"./{each}:/{each}:ro" for each in ("small", "large", "key", "dump")]
    volumes = ["./shared:/shared", "./state:/state", "./roots:/roots"]
    read_only = [f"{each}:ro" for each in volumes]
    describe(
        run,
        owner=IDLE | {"user": "1000", "volumes": volumes[:2]},
        admin=IDLE | {"volumes": volumes[2:]},
        web=IDLE | {"user": "1234", "volumes": copies + read_only, "depends_on": ["owner", "admin"]},
        named=IDLE | {"user": "nobody", "volumes": copies + read_only, "depends_on": ["web"]},
    )
    files = "small/sub/a large/a key shared/sub/a state roots/a"
    run(f"umask 077; mkdir -p small/sub large shared/sub roots; seq 200000 | tee dump > large/b; echo 1 | tee {files}")
    for content in "12":
        run(f"echo {content} | tee {files}; {UP}")
        for service in ("web", "named"):
            script = f"cd /; cmp dump large/b; cat {files}"
            assert run(f"node compose exec -T {service} sh -ec '{script}'").split() == [content] * 6
    assert run(f"node compose exec -T -u 4321 web sh -c 'cd /; cat {files} dump 2>&1 | grep -c denied'") == "7"


def test_second_checkout_deletes_only_tracked_files_and_a_failed_release_leaves_none(run: Shell) -> None:
    describe(run, web=IDLE | {"command": ["sh", "-c", "test ! -e /up/bad && exec pause"], "volumes": ["./up:/up"]})
    commit = "git -c user.name=a -c user.email=a@example.com commit -qam a"
    run(f"mkdir up; touch up/kept up/old up/photo; echo photo > .gitignore; git init -q; git add .; {commit}; {UP}")
    run(f"git clone -q . ../bob/shop; cd ../bob/shop; git rm -q up/old; {UP}")
    assert run(f"{WEB} ls /up").split() == ["kept", "photo"]
    assert "rolled back to release 2\n" in run("cd ../bob/shop; touch up/bad; ! node compose up -d 2>&1")
    assert run(f"{WEB} ls /up").split() == ["kept", "photo"]


def test_one_off_container_dumps_a_running_database_and_up_names_the_command_that_fetches_it(run: Shell) -> None:
    server = {
        "image": "postgres:17-alpine",
        "environment": {"POSTGRES_HOST_AUTH_METHOD": "trust", "PGUSER": "postgres"},
        "volumes": ["./pgdata:/var/lib/postgresql/data", "./backups:/backups"],
        "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "1s", "start_period": "2m"},
    }
    describe(run, db=server)
    [said] = (each for each in run("node compose up -d 2>&1").splitlines() if each.startswith("./backups"))
    run("node compose run --rm -T db sh -ec 'pg_dump -h db > /backups/dump' </dev/null")
    write = "echo 'touch /var/lib/postgresql/data/a 2>&1 || true' | node compose run --rm -T db sh"
    assert "Read-only file system" in run(write)
    assert "PostgreSQL database dump" in run(f"{said.split('`')[1]}; cat backups-copy/dump")
