"""A container does not start while its twin, a database server on the same data, may be running."""

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import Sidekick, State, VolumeOptions
from node.plan.host.agent import HostPlan, plan_host
from node.plan.host.agent_steps import AgentMemory, Attempt, Create, Start
from node.plan.leader.placement.staying import _why_writer_stays
from node.ports import EngineContainer
from node.state.jobs import ONE_OFF_LABEL, START_ONCE
from node.state.volumes.mounts import SHARED_SETTING
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.host.test_agent import FRESH, NOW, exited, make, planned
from tests.node.state.tables.test_containers import standalone

SERVER: dict[str, Any] = {"image_uuid": "docker:postgres", "data_volumes": ("db:/data",), "requested_host_id": 1}
NFS: dict[str, Any] = {"volume_options": {"db": VolumeOptions(options={"type": "nfs", "device": ":/db"})}}
SHARED = {"labels": {"corral.volumes": "shared"}}
LABELS = [SHARED, {"labels": {"corral.move": "always"}}]
OWN_IMAGE = {"image_uuid": "docker:our-own"}


def pair(first: dict[str, Any], second: dict[str, Any], *, scale: int = 1) -> State:
    """The services `db` and `clone`, whose containers are placed and have not started."""
    state = replace(with_stack(grown(2)), settings={SHARED_SETTING: "/nfs"})
    state = with_service(state, "db", scale=1, launch=launch(**SERVER | first))
    state = planned(replace(state, services={1: replace(state.services[1], scale=scale)}))  # As after a migration.
    return planned(with_service(state, "clone", scale=1, launch=launch(**SERVER | second)), Random(2))


def plan(state: State, *have: EngineContainer, host: int = 1, memory: AgentMemory = FRESH) -> HostPlan:
    result = plan_host(state, host, have, memory, NOW, state_is_current=True)
    assert not result.failures
    return result


def started(state: State, *have: EngineContainer, **options: Any) -> list[int]:
    steps = plan(state, *have, **options).actions
    keys = {each.key for each in steps if isinstance(each, Start) or (isinstance(each, Create) and each.starts)}
    return [row.id for row in state.containers.values() if row.uuid in keys]


def reported(state: State, *have: EngineContainer, host: int = 1) -> State:
    observations = plan(state, *have, host=host).observations
    return done(state, c.ReportContainers(node=state.hosts[host].node, observations=observations))


def created(state: State, **fields: Any) -> list[EngineContainer]:
    return [make(row, "created", started=None, **fields) for row in state.containers.values()]


@pytest.mark.parametrize("second", [{}, {"data_volumes": ("logs:/logs", "db:/data:rw")}])
def test_older_of_two_new_twins_starts_and_the_other_says_why_it_waits(second: dict[str, Any]) -> None:
    state = pair({}, second)
    assert started(state, *created(state)) == [1]
    seen = reported(state, *created(state)).containers[2].seen
    assert (seen.status, "shop_db_1 runs the same program on db" in str(seen.message)) == ("error", True)


def test_running_twins_are_left_alone_and_one_returns_after_a_reboot() -> None:
    state = pair({}, {})
    rows = state.containers.values()
    assert not plan(state, *map(make, rows)).actions
    state = reported(state, *map(make, rows))
    assert started(state, *map(exited, rows)) == [1]
    assert reported(state, *map(exited, rows)).containers[2].seen.step_failed


def test_twin_waits_through_a_start_and_a_crash_until_the_server_has_stopped() -> None:
    state = pair({}, {})
    (waiting, starting), server = created(state), state.containers[2]
    assert not started(state, waiting, starting, memory=AgentMemory({server.uuid: Attempt(busy=Start)}))
    state = reported(state, waiting, make(server))
    assert started(state, waiting, exited(server)) == [2]
    state = planned(done(state, c.DeactivateService(id=2)))
    assert not started(state, waiting, make(server))
    assert started(state, waiting, exited(server)) == [1]


def test_upgrade_of_the_server_does_not_release_its_twin() -> None:
    state = pair({}, {})
    old, waiting = state.containers[1], created(state)[1]
    state = reported(state, make(old), waiting)
    newer = launch(**SERVER | {"image_uuid": "docker:postgres:next"}, environment={"NEW": "1"})
    state = planned(done(state, c.UpgradeService(id=1, launch=newer)), Random(3))
    state = done(state, c.SetContainerDesired(id=1, desired="stopped", why=""))
    assert 2 not in started(state, exited(old), waiting)
    state = planned(reported(state, exited(old), waiting), Random(4))
    assert not started(state, exited(old), waiting, make(state.containers[3]))


@pytest.mark.parametrize("storage", [NFS, {"data_volumes": ("/nfs/db:/data",)}])
def test_twin_on_shared_storage_waits_on_another_host_and_is_not_moved(storage: dict[str, Any]) -> None:
    state = pair(storage, storage | {"requested_host_id": 2})
    first, second = created(state)
    assert (started(state, first), started(state, second, host=2)) == ([], [])
    assert started(reported(state, second, host=2), first) == [1]
    assert not started(reported(state, make(state.containers[2]), host=2), first)
    assert _why_writer_stays(state, state.services[2], [reported(state, second, host=2).containers[2]])


def test_default_command_that_is_spelled_out_makes_a_twin() -> None:
    state = pair(OWN_IMAGE, OWN_IMAGE | {"command": ("postgres",)})
    server = make(state.containers[1], command="entry postgres")
    assert not started(state, server)
    assert not started(state, server, created(state, command="entry postgres")[1])
    state = pair(OWN_IMAGE, OWN_IMAGE | {"command": ("psql",)})
    assert started(state, server, created(state, command="entry psql")[1]) == [2]


@pytest.mark.parametrize(("command", "expected"), [(None, [1]), (("psql",), [1, 2])])
def test_one_off_containers_may_run_the_same_client(command: tuple[str] | None, expected: list[int]) -> None:
    config = launch(**SERVER, command=command, labels={ONE_OFF_LABEL: "keep"})
    state = planned(done(done(grown(1), standalone("a", launch=config)), standalone("b", launch=config)))
    assert started(state, *created(state)) == expected


@pytest.mark.parametrize(
    ("first", "second", "options"),
    [
        (OWN_IMAGE, OWN_IMAGE, {}),
        (OWN_IMAGE, OWN_IMAGE, {"scale": 2}),
        ({}, OWN_IMAGE, {}),
        ({}, {"data_volumes": ("db:/data:ro",)}, {}),
        ({"data_volumes": ("one:/data", "dumps:/dumps")}, {"data_volumes": ("two:/data", "dumps:/dumps")}, {}),
        ({}, SHARED | {"command": ("/backup.sh",)}, {}),
        (SHARED, {"command": ("sh",)}, {}),
        (SHARED | {"environment": {"PGDATA": "/data/a"}}, {"environment": {"PGDATA": "/data/b"}}, {}),
        ({"image_uuid": "docker:redis"}, {"image_uuid": "docker:redis", "command": ("redis-server", "--sentinel")}, {}),
    ],
)
def test_others_share_a_volume(first: dict[str, Any], second: dict[str, Any], options: dict[str, int]) -> None:
    state = pair(first, second, **options)
    assert started(state, *created(state)) == list(state.containers)


@pytest.mark.parametrize(
    ("second", "command", "is_twin"),
    [
        ({"image_uuid": "docker:postgres:17"}, "", True),
        ({"image_uuid": "docker:postgis/postgis"}, "", True),
        ({"environment": {"POSTGRES_DB": "other"}}, "", True),
        ({"command": ("-c", "work_mem=1GB")}, "", True),
        ({"command": ("/usr/bin/postgres", "-p", "5433")}, "", True),
        ({"data_volumes": ("db:/data", "other-logs:/logs")}, "", True),
        ({"image_uuid": "docker:our-own"}, "docker-entrypoint.sh postgres", True),
        ({"command": ("psql", "postgres")}, "docker-entrypoint.sh psql postgres", False),
        ({"entry_point": ("/start.sh",)}, "/start.sh", True),
        ({"entry_point": ("/my-entrypoint.sh",)}, "", True),
        ({"command": ("sh", "-c", "pg_isready; pg_ctl start; sleep infinity")}, "", True),
        ({"entry_point": ("/backup.sh",), "data_volumes": ("db:/data:ro",)}, "/backup.sh", False),
        ({"entry_point": ("/backup.sh",), "labels": {START_ONCE: "true"}}, "/backup.sh", True),
        ({"command": ("chown", "-R", "999", "/data"), "labels": {START_ONCE: "true"}}, "", False),
        ({"command": ("sh", "-c", "pg_isready || docker-entrypoint.sh postgres")}, "", True),
        ({"command": ("sh", "-c", "/entrypoint.sh & tail -f /dev/null")}, "", True),
        ({"command": ("sh", "-c", "sleep 1;" * 300 + "postgres")}, "", True),
        ({"command": ("/sbin/tini", "--", "docker-entrypoint.sh", "psql")}, "", False),
        ({"command": ("python3", "/docker-entrypoint.py", "psql")}, "", False),
        ({"command": ("python3", "/start.py")}, "", True),
        ({"command": ("pg_autoctl", "run")}, "", True),
        ({"command": ("./script.sh",), "labels": {ONE_OFF_LABEL: "keep"}}, "", True),
        ({"command": ("sh",), "labels": {ONE_OFF_LABEL: "keep"}}, "", True),
        ({"command": ("psql", "-h", "db"), "labels": {ONE_OFF_LABEL: "keep"}}, "", False),
        ({"command": ("sh", "-c", "echo $(docker-entrypoint.sh postgres)")}, "", True),
        ({"command": ("find", "/data", "-exec", "postgres", ";")}, "", True),
        ({"command": ("sh", "-c", "pg_dump shop >/b/$(date +%F).sql")}, "", False),
        ({"command": ("sh", "-c", "set -e; while :; do pg_dump shop 2>&1 | gzip >/b/x; sleep 1d; done")}, "", False),
        ({"command": ("sh", "-c", "while true; do pg_dump shop; sleep 60; done")}, "", False),
        ({"data_volumes": ("db:/pg",), "environment": {"PGDATA": "/pg/"}}, "", True),
        ({"environment": {"PGDATA": "/data/second"}}, "", True),
        ({"data_volumes": ("db:/pg",), "command": ("postgres", "-D", "/pg")}, "", True),
        ({"data_volumes": ("db:/var/lib/postgresql/18/docker",), "image_uuid": "docker:postgres:18"}, "", True),
        ({"data_volumes": ("logs:/var/lib/postgresql/archive",), "environment": {"ROLE": "standby"}}, "", False),
        ({"command": ("sh", "-c", "postgres -p 5433")}, "docker-entrypoint.sh sh -c postgres -p 5433", True),
        ({"entry_point": ("/bin/bash", "-ec", "chmod 600 /key && A=1 exec docker-entrypoint.sh postgres")}, "", True),
        ({"command": ("sh", "-c", "sleep 5; pg_dump -c postgres")}, "", False),
        ({"data_volumes": ("db:/pg", "conf:/etc/pg"), "command": ("-c", "config_file=/etc/pg/pg.conf")}, "", True),
        ({"command": ("bash", "-e", "-c", "exec gosu postgres postgres")}, "", True),
        ({"command": ("sh", "-c", "PGDATA=/data/second postgres")}, "", True),
        ({"data_volumes": ("db:/backups",), "environment": {"A": "1"}}, "", True),
        ({"image_uuid": "docker:redis"}, "", False),
        ({"data_volumes": ("other:/data", "logs:/logs")}, "", False),
    ],
)
def test_database_server_is_a_twin_in_any_configuration(second: dict[str, Any], command: str, is_twin: bool) -> None:
    first = {"image_uuid": "docker:postgres:16", "data_volumes": ("db:/data", "logs:/logs")}
    state = pair(first, first | second)
    server = make(state.containers[1])
    assert not is_twin or not started(state, server)
    assert started(state, server, created(state, command=command)[1]) == ([] if is_twin else [2])


POSTGRES = {"image_uuid": "docker:postgres"}


@pytest.mark.parametrize(
    ("first", "second", "scale"),
    [("db:/data", "db:/data", 2), ("/srv/pg/data:/var/lib/postgresql/data", "/srv/pg:/var/lib/postgresql", 1)],
)
def test_database_is_protected_from_replicas_and_enclosing_folders(first: str, second: str, scale: int) -> None:
    state = pair(POSTGRES | {"data_volumes": (first,)}, POSTGRES | {"data_volumes": (second,)}, scale=scale)
    assert not started(state, *created(state)[:-1], make(state.containers[scale + 1]))


def test_own_database_image_is_recognised_on_another_host() -> None:
    state = pair(NFS | OWN_IMAGE, NFS | OWN_IMAGE | {"requested_host_id": 2, "environment": {"A": "1"}})
    assert not started(state, host=2)
    assert not started(reported(state, make(state.containers[1])), created(state, command="postgres")[1], host=2)


def test_server_names_an_unconfirmed_twin_and_keeps_its_priority() -> None:
    state = done(pair(NFS, NFS | {"requested_host_id": 2}), c.MarkHostDown(id=2, why=""))
    first, second = created(state)
    state = reported(state, first)
    assert "remove shop_clone_1" in str(state.containers[1].seen.message)
    state = done(state, c.MarkHostUp(id=2, why=""))
    assert not started(state, second, host=2)
    assert started(reported(state, second, host=2), first) == [1]


def test_script_in_an_own_database_image_is_a_twin_in_both_directions() -> None:
    state = pair(OWN_IMAGE | {"command": ("postgres",)}, OWN_IMAGE | {"command": ("/start.sh",)})
    server, script = created(state)
    assert not started(state, make(state.containers[1]), script)
    assert not started(state, server, make(state.containers[2]))


@pytest.mark.parametrize(
    ("data", "mount", "is_twin"),
    [
        ("/var/lib/pg", "/var/lib:/host", True),
        ("/srv/pg", "/srv:/host", True),
        ("db", "/:/host", True),
        ("db", "db:/elsewhere", True),
        ("db", "db:/elsewhere other:/data", True),
        ("db", "/:/host:ro", False),
        ("db", "/srv:/host", False),
        ("/srv/pg", "/srv/dumps:/dumps", False),
    ],
)
def test_script_may_start_a_server_anywhere_in_its_mounts(data: str, mount: str, is_twin: bool) -> None:
    script = POSTGRES | {"data_volumes": tuple(mount.split()), "command": ("sh", "/start.sh")}
    state = pair(POSTGRES | {"data_volumes": (f"{data}:/var/lib/postgresql/data",)}, script)
    (server, other), rows = created(state), state.containers
    assert started(state, make(rows[1]), other) == ([] if is_twin else [2])
    assert started(state, server, make(rows[2])) == ([] if is_twin else [1])


@pytest.mark.parametrize("labels", LABELS)
def test_no_label_excuses_two_servers_of_one_service_or_of_two(labels: dict[str, Any]) -> None:
    state = pair(labels, labels, scale=2)
    assert started(state, *created(state)) == [1]
    messages = [str(row.seen.message) for row in reported(state, *created(state)).containers.values()]
    assert [("second server" in each, "shared" in each) for each in messages[1:]] == [(True, False)] * 2


@pytest.mark.parametrize("labels", [{}, {"corral.volumes": "shared"}])
def test_successor_of_a_server_waits_for_its_stop_without_an_error(labels: dict[str, str]) -> None:
    state = planned(with_service(with_stack(grown(1)), "db", scale=1, launch=launch(**SERVER)))
    old = make(state.containers[1])
    upgrade = c.UpgradeService(id=1, launch=launch(**SERVER, labels=labels, user="a"), start_first=True)
    state = planned(done(reported(state, old), upgrade), Random(3))
    state = reported(state, old, new := created(state)[1])
    assert (started(state, old, new), state.containers[2].seen.awaits_twin) == ([], False)


def test_server_does_not_hold_back_the_script_whose_volumes_it_waits_for() -> None:
    script = Sidekick(name="init", launch=launch(**SERVER, command=("/init.sh",)))
    server = launch(**POSTGRES, data_volumes_from_launch_configs=("init",))
    state = planned(with_service(with_stack(grown(1)), "db", scale=1, launch=server, sidekicks=(script,)))
    assert started(state) == [row.id for row in state.containers.values() if row.sidekick]


def are_kept_apart(first: dict[str, Any], second: dict[str, Any]) -> bool:
    """Whether each of two containers, by default of PostgreSQL, waits while the other runs; fails if only one does."""
    state = pair(POSTGRES | first, POSTGRES | second)
    (one, other), rows = created(state), state.containers
    starts = started(state, make(rows[1]), other) + started(state, one, make(rows[2]))
    assert starts in ([], [2, 1])
    return not starts


SERVER_COMMANDS = [
    None,
    ("postgres", "-c", "data_directory=/old"),
    ("-c", "config_file=/etc/other.conf"),
    ("/upgrade.sh",),
    ("/my-entrypoint.sh", "postgres"),
    ("sh", "-c", "/upgrade.sh && exec postgres"),
    ("sh", "-c", "postgres -D $OLD"),
    ("sh", "-c", "cd /old && postgres -D ."),
]


@pytest.mark.parametrize("command", SERVER_COMMANDS)
@pytest.mark.parametrize("own", [(), ("own:/var/lib/postgresql/data",)])
@pytest.mark.parametrize(("data", "mount"), [("db", "db"), ("/srv/pg", "/srv"), ("/srv/pg", "/srv/pg/18")])
def test_write_access_to_a_data_directory_decides_whatever_the_command(
    command: tuple[str, ...] | None, own: tuple[str, ...], data: str, mount: str
) -> None:
    server = {"data_volumes": (f"{data}:/var/lib/postgresql",)}
    assert are_kept_apart(server, {"data_volumes": (f"{mount}:/old", *own), "command": command})
    assert not are_kept_apart(server, {"data_volumes": (f"{mount}:/old:ro", *own), "command": command})


@pytest.mark.parametrize("command", [None, ("-c", "work_mem=1GB"), ("sh", "-c", "exec postgres")])
def test_any_common_mount_counts_if_neither_data_directory_is_known(command: tuple[str, ...] | None) -> None:
    for mount, is_data in (("db:/pgdata", True), ("sql:/docker-entrypoint-initdb.d", False)):
        first = {"data_volumes": (mount,)}
        assert are_kept_apart(first, first | {"command": command, "environment": {"A": "1"}}) == is_data


@pytest.mark.parametrize(("mount", "script"), [("dumps:/dumps", "/backup.sh"), ("/srv:/app", "cd /app && psql -f a")])
def test_dump_scripts_and_clients_run_beside_their_server(mount: str, script: str) -> None:
    server = {"data_volumes": ("/srv/pg:/var/lib/postgresql/data", "dumps:/dumps")}
    assert not are_kept_apart(server, {"data_volumes": (mount,), "command": ("sh", "-c", script)})


@pytest.mark.parametrize("command", [None, ("/backup.sh",), ("bash",)])
def test_scripts_may_share_a_folder_that_holds_no_known_data_directory(command: tuple[str] | None) -> None:
    script = {"data_volumes": ("dumps:/dumps",), "command": ("/backup.sh",)}
    assert not are_kept_apart(script, script | {"command": command, "environment": {"PGHOST": "other"}})


@pytest.mark.parametrize(
    ("image", "path"),
    [
        ("pgautoupgrade/pgautoupgrade", "/var/lib/postgresql/data"),
        ("timescale/timescaledb-ha", "/home/postgres/pgdata"),
        ("bitnami/postgresql-repmgr", "/bitnami/postgresql"),
        ("bitnami/mariadb-galera", "/bitnami/mariadb"),
        ("percona", "/var/lib/mysql"),
        ("mongodb/mongodb-community-server", "/data/db"),
    ],
)
def test_other_distributions_of_a_database_are_recognised(image: str, path: str) -> None:
    server = {"image_uuid": f"docker:{image}", "data_volumes": ("imports:/data", f"db:{path}")}
    assert are_kept_apart(server, server | {"data_volumes": ("db:/old",), "command": ("/upgrade.sh",)})
