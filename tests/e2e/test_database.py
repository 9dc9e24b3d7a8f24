"""A real PostgreSQL keeps its rows through a scale, a slow first start, a backup under load and a rescue."""

import json
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

import pytest

from scripts.demolib.cluster import Cluster, eventually
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

HOSTS = ("h1", "h2", "h3")
COMPOSE_FILE = """
services:
  db:
    image: postgres:17-alpine
    restart: unless-stopped
    environment: {POSTGRES_HOST_AUTH_METHOD: trust, PGUSER: postgres}
    volumes: [data:/var/lib/postgresql/data, ./import.sh:/docker-entrypoint-initdb.d/import.sh:ro]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 2s, retries: 2, start_period: %s}
volumes: {data: {}}
"""
SLOW_IMPORT = """
psql -c "CREATE TABLE rows (n int)"
for n in $(seq 20); do sleep 1; psql -c "INSERT INTO rows VALUES ($n)"; done
"""
SERVER = {
    "image": "postgres:17-alpine",
    "restart": "always",
    "environment": {"POSTGRES_HOST_AUTH_METHOD": "trust", "PGUSER": "postgres"},
    "volumes": ["data:/var/lib/postgresql/data"],
}
BALANCES = """SELECT count(DISTINCT total) FROM (
    SELECT sum(abalance) AS total FROM pgbench_accounts UNION ALL SELECT sum(tbalance) FROM pgbench_tellers
    UNION ALL SELECT sum(bbalance) FROM pgbench_branches UNION ALL SELECT sum(delta) FROM pgbench_history) AS sums"""


@dataclass
class Database:
    """A stack with one service, `db`."""

    cluster: Cluster
    stack: str

    def deploy(
        self, *, first_start: str = "true", start_period: str = "2m", options: str = ""
    ) -> subprocess.CompletedProcess[str]:
        folder, lab = f"/run/{self.stack}", self.cluster.lab
        lab.exec("h1", ["mkdir", folder])
        lab.exec("h1", ["tee", f"{folder}/compose.yaml"], input=COMPOSE_FILE % start_period)
        lab.exec("h1", ["tee", f"{folder}/import.sh"], input=first_start)
        return lab.exec("h1", ["sh", "-c", f"cd {folder}; node compose up -d {options}"], check=False, timeout=200)

    def compose(self, words: str, **services: object) -> subprocess.CompletedProcess[str]:
        """Run `node compose` with a file that has these services."""
        lab, path = self.cluster.lab, f"/run/{self.stack}.yaml"
        lab.exec("h1", ["tee", path], input=json.dumps({"services": services, "volumes": {"data": {}, "log": {}}}))
        return lab.exec(
            "h1", ["node", "compose", "-p", self.stack, "-f", path, *words.split()], check=False, timeout=60
        )

    def servers(self) -> list[str]:
        """Return the services of the stack's running containers."""
        names = (name for host in HOSTS for name in self.cluster.docker_names(host))
        return sorted(name.split("_")[1] for name in names if name.startswith(f"r-{self.stack}_"))

    @property
    def name(self) -> str:
        return f"{self.stack}_db_1"

    def home(self) -> str:
        return self.cluster.host_of(self.cluster.find(self.name))

    def sql(self, host: str, statement: str) -> str:
        """Return the result of a statement on the server of one host; empty if that does not answer."""
        return self.cluster.inside(
            host, self.name, "psql", "-h127.0.0.1", "-Atc", statement, check=False
        ).stdout.strip()

    def wait_ready(self, host: str) -> None:
        eventually(lambda: self.sql(host, "SELECT 1") == "1", f"the database on {host} answers", timeout=120)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Three hosts with a backup repository. h1 runs no containers, so that it is always there to ask."""
    with own_lab("database", len(HOSTS)) as lab:
        lab.load("postgres", "h2", "h3")
        cluster = Cluster(lab)
        cluster.start("h1")
        token = cluster.node("h1", "token", "create", "-q").strip()
        for host in HOSTS[1:]:
            cluster.join(host, "h1", token)
        eventually(lambda: len(cluster.cluster("h1")["voters"]) == len(HOSTS), "all hosts vote")
        cluster.node("h1", "host", "deactivate", "h1")
        cluster.node("h1", "volume", "repository", "set", str(lab.layout.folder / "backups"))
        yield cluster


@pytest.fixture
def database(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Database]:
    made = Database(cluster, request.node.name.split("_")[1])
    yield made
    cluster.node("h1", "stack", "rm", made.stack, "--yes", check=False)


def test_scale_starts_no_second_server_on_the_volume(cluster: Cluster, database: Database) -> None:
    database.deploy().check_returncode()
    scaled = cluster.lab.exec("h1", ["node", "service", "scale", "scale/db=2"], check=False, timeout=200)
    assert [name for name in cluster.docker_names(database.home()) if "scale_db" in name] == ["r-scale_db_1"]
    assert (scaled.returncode, "would write to scale_data" in scaled.stderr) == (1, True)


def assert_refused_as_twin(result: subprocess.CompletedProcess[str]) -> None:
    assert result.returncode != 0
    assert "runs the same program" in result.stderr


def test_twins_on_a_shared_folder_run_one_at_a_time(cluster: Cluster, database: Database) -> None:
    folder = cluster.lab.layout.folder / "shared"
    cluster.node("h1", "setting", "set", "storage.shared.folders", str(folder))
    server = SERVER | {"volumes": [f"{folder}:/var/lib/postgresql/data"]}
    assert_refused_as_twin(database.compose("up -d --anywhere", a=server, b=server))
    assert all("r-twins_" in " ".join(cluster.docker_names(host, running=False)) for host in HOSTS[1:])
    [first] = database.servers()
    eventually(lambda: "runs the same program" in cluster.node("h1", "problems", check=False), "it is a problem")
    cluster.node("h1", "service", "stop", f"twins/{first}")
    eventually(lambda: set(database.servers()) == {"a", "b"} - {first}, "the other starts")
    again = cluster.lab.exec("h1", ["node", "service", "start", f"twins/{first}"], check=False, timeout=60)
    assert_refused_as_twin(again)
    assert first not in database.servers()
    problem = f"twins_{database.servers()[0]}_1 runs the same program"
    eventually(lambda: problem in cluster.node("h1", "problems", check=False), "one that has run is a problem too")


def test_clone_by_a_one_off_or_an_upgrade_does_not_start(database: Database) -> None:
    database.compose("up -d", db=SERVER, other=SERVER | {"command": "sleep 600", "stop_signal": "KILL"})
    assert database.servers() == ["db", "other"]
    database.wait_ready(database.home())
    # One-off containers get the data directory read-only, so no server starts there, not even by a script.
    for words in ("run db", "run db postgres", "run -e A=1 db postgres -p 5433", "run -u postgres db pg_ctl start"):
        started = database.compose(words.replace("run", "run --rm"), db=SERVER)
        assert (started.returncode > 0, "read-only" in started.stderr) == (True, True), started.stderr
    assert "template1" in database.compose("run --rm db psql -h db -l", db=SERVER).stdout
    assert_refused_as_twin(database.compose("up -d --upgrade", db=SERVER, other=SERVER))
    create = f"node service create clone/copy {SERVER['image']} -v clone_data:/var/lib/postgresql/data"
    create += " -e POSTGRES_HOST_AUTH_METHOD=trust -e PGUSER=postgres"
    assert_refused_as_twin(database.cluster.lab.exec("h1", create.split(), check=False, timeout=30))
    assert database.servers() == ["db", "other"]
    assert database.compose("exec -T other cat /proc/1/comm", db=SERVER, other=SERVER).stdout == "sleep\n"


def test_rename_and_start_first_upgrade_stop_the_old_server_first(cluster: Cluster, database: Database) -> None:
    healthy = SERVER | {"healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "1s", "start_period": "1m"}}
    database.compose("up -d", old=healthy).check_returncode()
    database.compose("up -d --remove-orphans", db=healthy).check_returncode()
    assert database.servers() == ["db"]
    database.sql(home := database.home(), "CREATE TABLE rows AS SELECT 1")
    cluster.node("h1", "service", "upgrade", "rename/db", "--start-first", "-e", "NEW=1")
    ids = cluster.lab.exec(home, ["docker", "ps", "-aqf", "volume=rename_data"]).stdout.split()
    new, old = json.loads(cluster.lab.exec(home, ["docker", "inspect", *ids]).stdout)
    assert old["State"]["StartedAt"] < old["State"]["FinishedAt"] < new["State"]["StartedAt"]
    count = ["docker", "exec", new["Id"], "psql", "-Atc", "SELECT count(*) FROM rows"]
    assert cluster.lab.exec(home, count).stdout.strip() == "1"


def test_import_that_outlasts_the_health_check_is_not_cut_short(database: Database) -> None:
    database.deploy(first_start=SLOW_IMPORT, start_period="0s")
    database.wait_ready(home := database.home())
    assert database.sql(home, "SELECT count(*) FROM rows") == "20"


def test_schedule_of_the_environment_backs_up_a_first_import_that_no_backup_may_stop(
    cluster: Cluster, database: Database
) -> None:
    assert database.deploy(first_start="sleep 600", start_period="0s", options="--wait-timeout 20").returncode
    started = cluster.find(database.name)["startedAt"]
    stopped = cluster.lab.exec(
        "h1", ["node", "volume", "backup", "schedule", "--mode", "stopped"], check=False, timeout=200
    )
    assert (stopped.returncode, "has not been healthy" in stopped.stderr) == (1, True)
    cluster.node("h1", "volume", "schedule", "--every", "1m")
    try:
        eventually(
            lambda: "schedule_data: snapshot" in cluster.node("h1", "volume", "tasks"),
            "it is backed up",
            timeout=150,
            step=2,
        )
    finally:
        cluster.node("h1", "volume", "schedule", "--every", "never")
    assert cluster.find(database.name)["startedAt"] == started
    assert "no errors" in cluster.node("h1", "volume", "repository", "check", timeout=200)
    assert "gets the files" in cluster.node("h1", "volume", "restore", "schedule_data", "--dry-run")


def test_backup_under_load_disturbs_nothing_and_restores_to_a_sound_database(
    cluster: Cluster, database: Database
) -> None:
    database.deploy().check_returncode()
    home, started = database.home(), cluster.find(database.name)["startedAt"]
    cluster.inside(home, database.name, "pgbench", "-i", "-s", "10", timeout=200)
    load = "(while sleep 1; do psql -c CHECKPOINT; done & exec pgbench -n -c 2 -T 600) >/tmp/load 2>&1 &"
    cluster.inside(home, database.name, "sh", "-c", load)
    eventually(lambda: database.sql(home, "SELECT count(*) > 0 FROM pgbench_history") == "t", "pgbench writes")
    for _ in range(3):
        cluster.node("h1", "volume", "backup", "backup/db", timeout=300)
    snapshots = [each["id"] for each in json.loads(cluster.node("h1", "volume", "snapshots", "backup_data", "--json"))]
    time.sleep(6)  # A check that took the pause for a failure would restart the container by now.
    assert cluster.find(database.name)["startedAt"] == started
    assert "abort" not in cluster.inside(home, database.name, "cat", "/tmp/load").stdout

    assert len(snapshots) == 3
    for snapshot in snapshots:
        cluster.node("h1", "volume", "restore", "backup_data", "--snapshot", snapshot, "--yes", timeout=300)
        database.wait_ready(home)
        assert database.sql(home, BALANCES) == "1"
        cluster.inside(home, database.name, "pg_amcheck", "--install-missing", "--heapallindexed", timeout=200)
    history = cluster.node("h1", "history", "backup/db")
    assert ("for a backup" in history, "for a restore" in history, "exited" in history) == (True, True, False)


def test_two_volumes_of_a_database_are_restored_together(cluster: Cluster, database: Database) -> None:
    options = ["-v", "two_data:/var/lib/postgresql/data", "-v", "two_log:/var/lib/postgresql", "-e", "PGUSER=postgres"]
    options += ["-e", "POSTGRES_HOST_AUTH_METHOD=trust", "-e", "POSTGRES_INITDB_ARGS=--waldir=/var/lib/postgresql/wal"]
    cluster.node("h1", "service", "create", "two/db", "postgres:17-alpine", "--create-stack", *options)
    database.wait_ready(home := database.home())
    database.sql(home, "CREATE TABLE rows AS SELECT 1")
    cluster.node("h1", "volume", "backup", "two/db", timeout=300)
    database.sql(home, "INSERT INTO rows VALUES (2); CHECKPOINT")
    cluster.node("h1", "volume", "backup", "two_data", timeout=300)
    assert "two_log is restored" in cluster.node("h1", "volume", "restore", "two_data", "--yes", timeout=300)
    database.wait_ready(home)
    assert database.sql(home, "SELECT count(*) FROM rows") == "1"


def deploy_with_provider(database: Database, *, own: list[str], provided: list[str]) -> str:
    """Deploy a server with a separate log, and a `shared` sidekick that provides volumes; return their host."""
    variables = {"POSTGRES_HOST_AUTH_METHOD": "trust", "PGUSER": "postgres"}
    variables["POSTGRES_INITDB_ARGS"] = "--waldir=/var/lib/postgresql/wal"
    server = SERVER | {"environment": variables, "volumes": own, "volumes_from": ["files"]}
    files = SERVER | {"command": "sleep 900", "stop_signal": "KILL", "labels": {"corral.volumes": "shared"}}
    database.compose("up -d", db=server, files=files | {"volumes": provided}).check_returncode()
    database.wait_ready(home := database.home())
    return home


def test_inherited_volume_gets_no_second_server(cluster: Cluster, database: Database) -> None:
    deploy_with_provider(database, own=[], provided=["data:/var/lib/postgresql/data", "log:/var/lib/postgresql"])
    scaled = cluster.lab.exec("h1", ["node", "service", "scale", "inherited/db=2"], check=False, timeout=200)
    assert (scaled.returncode, "would write to inherited_data" in scaled.stderr) == (1, True)


def test_provided_log_is_scheduled_and_restored_with_the_data(cluster: Cluster, database: Database) -> None:
    home = deploy_with_provider(database, own=["data:/var/lib/postgresql/data"], provided=["log:/var/lib/postgresql"])
    database.sql(home, "CREATE TABLE rows AS SELECT 1")
    cluster.node("h1", "volume", "schedule", "provided/db", "--every", "1m")
    tasks = partial(cluster.node, "h1", "volume", "tasks", "--json")
    eventually(lambda: "provided_data: snapshot" in tasks(), "it is backed up", timeout=150, step=2)
    cluster.node("h1", "volume", "schedule", "provided/db", "--every", "never")
    eventually(lambda: all(each["finished"] for each in json.loads(tasks())), "no backup pauses the server", step=2)
    for statement in ("INSERT INTO rows VALUES (2)", "SELECT pg_switch_wal()", "CHECKPOINT"):
        assert database.sql(home, statement)
    cluster.node("h1", "volume", "restore", "provided_data", "--yes", timeout=300)
    database.wait_ready(home)
    assert database.sql(home, "SELECT count(*) FROM rows") == "1"


def test_disposable_provider_does_not_cost_an_unrecognised_server_its_rows(database: Database) -> None:
    scripted = ["sh", "-c", "program=postgres; exec docker-entrypoint.sh $$program"]
    server = SERVER | {"command": scripted, "volumes": [], "volumes_from": ["files"]}
    files = SERVER | {"command": "sleep 900", "stop_signal": "KILL", "labels": {"corral.move": "always"}}
    database.compose("up -d", db=server, files=files).check_returncode()
    database.wait_ready(home := database.home())
    database.sql(home, "CREATE TABLE rows AS SELECT 1")
    database.cluster.node("h1", "service", "scale", "disposable/db=0")
    refused = database.cluster.lab.exec("h1", ["node", "host", "rm", home, "--force", "--yes"], check=False)
    assert "disposable_data" in refused.stderr
    database.cluster.node("h1", "service", "scale", "disposable/db=1")
    database.wait_ready(home)
    assert database.sql(home, "TABLE rows") == "1"


@pytest.mark.parametrize("returns", [False, True])
def test_unlabelled_server_keeps_the_copy_in_use_unless_the_user_binds_another(cluster: Cluster, returns: bool) -> None:
    database = Database(cluster, stack := "returning" if returns else "staying")
    server, disposable = SERVER, SERVER | {"labels": {"corral.move": "always"}}
    for host, config in (("h2", server), ("h2", disposable), ("h3", disposable)):
        database.compose(f"up -d --on {host}", db=config).check_returncode()
        database.wait_ready(host)
        database.sql(host, f"CREATE TABLE IF NOT EXISTS rows AS SELECT '{host}'")
    database.compose("up -d --anywhere", db=server).check_returncode()
    assert database.home() == "h3"
    chosen = "h2" if returns else "h3"
    cluster.node("h1", "service", "stop", f"{stack}/db")
    cluster.node("h1", "volume", "bind", f"{stack}_data", chosen)
    cluster.node("h1", "service", "start", f"{stack}/db")
    for scale in (0, 1):
        cluster.node("h1", "service", "scale", f"{stack}/db={scale}")
    database.wait_ready(chosen)
    assert database.sql(chosen, "TABLE rows") == chosen
    listed = cluster.node("h1", "volume", "ls").splitlines()
    assert [chosen in line for line in listed if f"{stack}_data" in line and "outdated" in line] == [False]
    cluster.node("h1", "stack", "rm", stack, "--yes")


def test_visitor_or_agent_does_not_lead_the_database_to_an_empty_copy(cluster: Cluster, database: Database) -> None:
    agent = {"image": SERVER["image"], "command": "sleep 900", "stop_signal": "KILL", "volumes": ["data:/data:ro"]}
    database.compose("up -d", db=SERVER).check_returncode()
    database.wait_ready(home := database.home())
    database.sql(home, "CREATE TABLE rows AS SELECT 1")
    run = ["node", "run", "--rm", "--host", "h2" if home == "h3" else "h3", "-v", "visitor_data:/data"]
    refused = cluster.lab.exec("h1", [*run, "postgres:17-alpine", "true"], check=False)
    assert f"let it run on {home}" in refused.stderr
    database.compose("up -d", db=SERVER, agent=agent | {"deploy": {"mode": "global"}}).check_returncode()
    cluster.node("h1", "service", "scale", "visitor/db=0")
    cluster.lab.exec("h1", [*run, "--label", "corral.volumes=per-host", "postgres:17-alpine", "true"])
    cluster.node("h1", "service", "rm", "visitor/agent", "--yes")
    cluster.node("h1", "service", "scale", "visitor/db=1")
    database.wait_ready(database.home())
    assert database.sql(database.home(), "TABLE rows") == "1"
    database.compose("down --yes", db=SERVER).check_returncode()
    database.compose("up -d", db=SERVER).check_returncode()
    database.wait_ready(home)
    assert database.sql(home, "TABLE rows") == "1"


def test_global_database_waits_for_the_host_with_its_data(cluster: Cluster, database: Database) -> None:
    def deploy(*constraints: str) -> subprocess.CompletedProcess[str]:
        placement = {"mode": "global", "placement": {"constraints": constraints}}
        return database.compose("up -d --wait-timeout 25", db=SERVER | {"deploy": placement})

    def assert_waits(result: subprocess.CompletedProcess[str]) -> None:
        assert (result.returncode > 0, "global_data" in result.stderr, "h2" in result.stderr) == (True,) * 3, (
            result.stderr
        )
        assert "global_data" not in cluster.lab.exec("h3", ["docker", "volume", "ls"]).stdout

    deploy("node.hostname==h2").check_returncode()
    database.wait_ready("h2")
    database.sql("h2", "CREATE TABLE rows AS SELECT 1")
    assert_waits(deploy("node.hostname!=h2"))
    assert database.sql("h2", "TABLE rows") == "1"
    database.compose("down --yes", db=SERVER).check_returncode()
    assert_waits(deploy("node.hostname!=h2"))
    cluster.node("h1", "host", "deactivate", "h2")
    try:
        assert_waits(deploy())
        assert_waits(deploy("node.hostname!=h1"))
    finally:
        cluster.node("h1", "host", "activate", "h2")
    database.wait_ready("h2")
    assert database.sql("h2", "TABLE rows") == "1"


def test_successor_of_a_stopped_database_does_not_start_on_a_stray_copy(cluster: Cluster, database: Database) -> None:
    old = SERVER | {"deploy": {"mode": "global", "placement": {"constraints": ["node.hostname==h2"]}}}
    database.compose("up -d", db=old).check_returncode()
    database.wait_ready("h2")
    database.sql("h2", "CREATE TABLE rows AS SELECT 1")
    cluster.node("h1", "service", "stop", "successor/db")
    visitor = ("--host", "h3", "--label", "corral.volumes=per-host", "-v", "successor_data:/data")
    cluster.node("h1", "run", "--rm", *visitor, "postgres:17-alpine", "true")
    undecided = database.compose("up -d --wait-timeout 20 new", db=old, new=SERVER)
    assert (database.servers(), "several copies" in undecided.stderr) == ([], True), undecided.stderr
    database.compose("down --yes", db=old, new=SERVER).check_returncode()

    everywhere = SERVER | {"deploy": {"mode": "global"}}
    cluster.lab.cut("h2")
    try:
        eventually(lambda: "reconnecting" in cluster.node("h1", "host", "ls"), "h2 is down")
        assert "no answer from h2" in database.compose("up -d --wait-timeout 10", db=everywhere).stderr
        database.compose("down --yes", db=everywhere).check_returncode()
    finally:
        cluster.lab.heal()
    eventually(lambda: database.compose("up -d --on h2", db=SERVER).returncode == 0, "h2 answers again", step=2)
    database.wait_ready("h2")
    assert database.sql("h2", "TABLE rows") == "1"


def test_copied_folder_becomes_the_home_by_the_steps_of_the_guide(cluster: Cluster, database: Database) -> None:
    server, lab = SERVER | {"volumes": ["/var/lib/copied:/var/lib/postgresql/data"]}, cluster.lab
    database.compose("up -d --on h2", db=server).check_returncode()
    database.wait_ready("h2")
    database.sql("h2", "CREATE TABLE rows AS SELECT 1")
    database.compose("up -d --anywhere", db=server).check_returncode()
    database.compose("stop", db=server).check_returncode()
    archive = lab.exec("h2", ["sh", "-c", "tar czC /var/lib copied | base64"]).stdout
    lab.exec("h3", ["sh", "-c", "base64 -d | tar xzC /var/lib"], input=archive)
    cluster.node("h1", "volume", "bind", "/var/lib/copied", "h3")
    database.compose("start", db=server).check_returncode()
    database.wait_ready("h3")
    assert database.sql("h3", "TABLE rows") == "1"


def test_unmounted_disk_starts_no_empty_database_and_gets_no_backup(cluster: Cluster, database: Database) -> None:
    server, lab = SERVER | {"volumes": ["/var/lib/disk/pg:/var/lib/postgresql/data"]}, cluster.lab
    mount = "mkdir -p /var/lib/platter /var/lib/disk; mount --bind /var/lib/platter /var/lib/disk"
    lab.exec("h2", ["sh", "-ec", mount])
    database.compose("up -d --on h2", db=server).check_returncode()
    database.wait_ready("h2")
    database.sql("h2", "CREATE TABLE rows AS SELECT 1")
    database.compose("stop", db=server).check_returncode()
    lab.exec("h2", ["umount", "/var/lib/disk"])
    started = database.compose("start", db=server)
    saved = lab.exec("h1", ["node", "volume", "backup", "/var/lib/disk/pg"], check=False, timeout=60)
    assert [(each.returncode, "data is missing" in each.stderr) for each in (started, saved)] == [(1, True)] * 2
    eventually(lambda: "data is missing" in cluster.node("h1", "problems", check=False), "it is a problem")
    assert lab.exec("h2", ["ls", "-A", "/var/lib/disk"]).stdout == ""
    lab.exec("h2", ["sh", "-ec", mount])
    database.wait_ready("h2")
    assert database.sql("h2", "TABLE rows") == "1"


def test_helper_does_not_make_a_live_backup_of_the_database(cluster: Cluster, database: Database) -> None:
    labels = {"corral.backup": "1m", "corral.backup.mode": "live", "corral.volumes": "shared"}
    helper = SERVER | {"command": "sleep 900", "stop_signal": "KILL", "labels": labels}
    database.compose("up -d", db=SERVER, helper=helper).check_returncode()
    tasks = partial(cluster.node, "h1", "volume", "tasks", "--json")
    eventually(lambda: "helper_data: snapshot" in tasks(), "it is backed up", timeout=150, step=2)
    assert {each["mode"] for each in json.loads(tasks()) if "helper_data" in str(each)} == {"paused"}


def test_rescue_leaves_one_server_when_the_old_host_returns(cluster: Cluster, database: Database) -> None:
    # On SIGTERM, PostgreSQL serves its open sessions for as long as they last.
    draining = SERVER | {"stop_signal": "SIGTERM", "stop_grace_period": "1h"}
    database.compose("up -d", db=draining).check_returncode()
    lab, old = cluster.lab, database.home()
    new = "h2" if old == "h3" else "h3"
    database.wait_ready(old)
    database.sql(old, "CREATE TABLE rows AS SELECT 1")
    cluster.node("h1", "volume", "backup", "rescue/db", timeout=300)
    lab.cut(old)
    rescue = ("volume", "rescue", old, "--to", new, "--lose-data", "--yes")  # Earlier tests have left volumes.
    eventually(lambda: cluster.node("h1", *rescue, timeout=300), "the host is down, and is rescued", step=2)
    database.wait_ready(new)
    assert database.sql(new, "SELECT count(*) FROM rows") == "1"

    writer = r"echo 'INSERT INTO rows VALUES (2) \watch 1' | psql -h127.0.0.1"
    lab.exec(old, ["docker", "exec", "-d", f"r-{database.name}", "sh", "-c", writer])
    eventually(lambda: database.sql(old, "SELECT count(*) > 1 FROM rows") == "t", "a session writes on the old host")
    lab.heal()
    eventually(lambda: not cluster.docker_names(old), "the old host stops its containers")
    lab.cut(old)
    lab.kill(old)
    lab.start(old)
    lab.detach(old, ["node", "start"])
    eventually(lambda: "are halted" in cluster.node(old, "status", check=False), "it knows that after a reboot")
    time.sleep(20)  # A host without a leader starts its containers after 15 s.
    assert not cluster.docker_names(old)
    cluster.node(old, "leave", "--force", "--yes")
    assert "rescue_data" in lab.exec(old, ["docker", "volume", "ls", "-q"]).stdout
