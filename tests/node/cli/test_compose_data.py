"""What `node compose` checks and says about data before it creates something."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from node.ports import EngineVolume
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose as compose, lines, running, services, write
from tests.node.cli.test_compose_folder import hosts_write_secrets as hosts_write_secrets, launch
from tests.node.cli.test_compose_traffic import refusal

BIND = "{type: bind, source: SOURCE, target: /b, read_only: true, bind: {selinux: z, create_host_path: false}}"
REQUIRING = f"""
services:
  first: {{image: a}}
  web: {{image: a, volumes: ["outer:/a", {BIND.replace("SOURCE", "/mnt/b")}]}}
volumes: {{outer: {{external: true}}}}
"""


def provide(served: Served) -> None:
    served.engine.named_volumes["outer"] = EngineVolume("outer", False)
    served.engine.folders["/mnt/b"] = True


@pytest.mark.parametrize("line", ["up -d", "up --plan", "create"])
def test_missing_source_is_refused_before_anything_is_created(compose: Compose, served: Served, line: str) -> None:
    write(REQUIRING)
    assert "no host has /mnt/b" in compose(line).err
    served.engine.folders["/mnt/b"] = True
    refused = compose(line)
    assert (refused.code, "docker volume create outer" in refused.err, served.replica.state.stacks) == (1, True, {})
    provide(served)
    lines(compose(line))


def test_stack_from_before_sources_were_required_keeps_its_containers(compose: Compose, served: Served) -> None:
    provide(served)
    write(REQUIRING.replace("external: true", "name: outer").replace(", create_host_path: false", ""))
    lines(compose("up -d"))
    before = running(served), services(served)["web"].launch
    write(REQUIRING)
    lines(compose("up -d"))
    assert (compose("diff").code, running(served), services(served)["web"].launch) == (0, *before)


def test_export_says_which_sources_must_exist(compose: Compose, served: Served, typed: Typed) -> None:
    provide(served)
    write(REQUIRING)
    lines(compose("create"))
    typed("stack", "export", "shop", "-o", "exported")
    text = Path("exported/docker-compose.yml").read_text()
    assert ("external: true" in text, "create_host_path: false" in text, "nocreate" in text) == (True, True, False)
    lines(compose("rm -f"))
    lines(compose("-p shop -f exported/docker-compose.yml create"))
    assert launch(served).data_volumes == ("outer:/a:nocreate", "/mnt/b:/b:ro,z,nocreate")


def test_relative_path_that_must_exist_is_not_replaced_by_an_empty_folder(compose: Compose) -> None:
    write(f"services: {{web: {{image: a, volumes: [{BIND.replace('SOURCE', './b')}]}}}}")
    assert "./b is missing, and" in compose("up -d").err
    Path("b").mkdir()
    lines(compose("up -d"))


@pytest.mark.parametrize(
    ("settings", "path"),
    [
        ("image: 'redis:8-alpine'", "/data"),
        ("image: redis, volumes: ['/etc/r.conf:/r.conf:ro']", "/data"),
        ("image: 'valkey/valkey:7.2', command: 'valkey-server --save 60 1'", "/data"),
        ("image: bitnami/valkey", "/bitnami/valkey/data"),
        ("image: redis, command: '--dir /db', volumes: [/data]", "/db"),
        ("image: redis, command: [--save, '', --appendonly, 'yes']", "/data"),
        ("image: 'redis:7.4-alpine'", ""),
        ("image: postgres", ""),
        ("image: redis, volumes: ['./data:/data']", ""),
        ("image: redis, volumes: [/data]", ""),
        ("image: redis, tmpfs: /data", ""),
        ("image: redis, command: [redis-server, --save, '', --appendonly, 'no']", ""),
        ("""image: redis, command: [sh, -c, 'redis-server --save ""']""", ""),
        ("image: redis, command: redis-cli monitor", ""),
        ("image: redis, labels: {corral.move: always}", ""),
    ],
)
def test_database_without_a_volume_is_warned_of_once(compose: Compose, settings: str, path: str) -> None:
    write(f"services: {{kv: {{{settings}}}}}")
    said = [each for each in lines(compose("up -d")) if "loses its data" in each]
    assert [f'"kv-data:{path}"' in each for each in said] == [True] * bool(path)
    assert "loses its data" not in str(lines(compose("up -d --force-recreate")))


DATABASE = """
services:
  db: {image: postgres, volumes: ["pg:/var/lib/postgresql/data:rw,z", "dumps:/dumps"]}
  tools: {image: postgres, command: sleep 1d, volumes: ["pg:/pg", "dumps:/dumps"]}
  web: {image: a, volumes: ["pg:/pg", "media:/media"]}
volumes: {pg: {}, dumps: {}, media: {}}
"""


@pytest.mark.parametrize(
    ("before", "service", "mounts"),
    [
        ("ps", "db", ("shop_pg:/var/lib/postgresql/data:ro,z", "shop_dumps:/dumps")),
        ("ps", "tools", ("shop_pg:/pg:ro", "shop_dumps:/dumps")),
        ("ps", "web", ("shop_pg:/pg", "shop_media:/media")),
        ("stop db", "db", ("shop_pg:/var/lib/postgresql/data:rw,z", "shop_dumps:/dumps")),
    ],
)
def test_one_off_database_container_only_reads_the_data_of_a_running_server(
    compose: Compose, served: Served, before: str, service: str, mounts: tuple[str, ...]
) -> None:
    write(DATABASE)
    lines(compose("up -d"))
    lines(compose(before))
    said = lines(compose(f"run -d --name once {service} bash"))
    [row] = (each for each in served.replica.state.containers.values() if each.name == "once")
    assert (row.launch.data_volumes, str(said).count("is read-only while db runs")) == (mounts, ":ro" in mounts[0])


POSTGRES = "services: {db: {image: 'postgres:%s', volumes: ['%s:/var/lib/postgresql/data']}}\nvolumes: {%s: {}}"


def test_new_major_version_of_postgres_needs_a_new_volume_whoever_asks(
    compose: Compose, served: Served, typed: Typed
) -> None:
    write(POSTGRES % (15, "pg", "pg"))
    lines(compose("up -d"))
    state = served.replica.state
    written = {key: replace(row, content="data") for key, row in state.volumes.items()}
    served.replica._put(replace(state, volumes=written))
    before = running(served)
    write(text := POSTGRES % (18, "pg", "pg"))
    said = [compose("up --plan").err, compose("up -d").err, typed("service", "upgrade", "shop/db", "postgres:18").err]
    for each in (*said, refusal(served, text)):
        assert ("data of PostgreSQL 15 in shop_pg" in each, "postgres-upgrade.md" in each) == (True, True)
    assert running(served) == before
    write(POSTGRES % (18, "new", "new"))
    lines(compose("up -d --abandon-data shop_pg"))
    lines(compose("up -d --rollback --yes --abandon-data shop_new"))
    assert launch(served, "db").image == "postgres:15"
