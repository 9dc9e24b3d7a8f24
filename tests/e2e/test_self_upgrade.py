"""`node upgrade` on three hosts, while containers on each ask for names and pages of the others."""

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from node.config import FEATURE_LEVEL, VERSION
from node.installation.layout import InstallDir
from node.state.rules.affinity import HOST_LABEL, ON_HOST
from protocol.wire import OLDEST_FEATURE_LEVEL
from scripts.demolib.cluster import Cluster, eventually
from scripts.demolib.shop import PROJECT, ShopClient, copy_project
from scripts.lightlib.cluster import ROOT
from scripts.lightlib.releases import PREVIOUS, SYSTEM_PYTHON, NoHistoryError, build_wheel
from tests.e2e.day import deploy
from tests.e2e.test_database import SERVER, Database
from tests.fakes.releases import CANNOT_START, write_archive, write_wheel
from tests.labs import install_docker_compose, own_lab

pytestmark = pytest.mark.tier(4)

HOSTS = ("h1", "h2", "h3")
PLACE = "/var/lib/opt-corral"
"""Each lab host has its own /var/lib."""
CORRAL = f"{PLACE}/current/bin/corral"
WITHOUT_INDEX = ("env", "-u", "PIP_FIND_LINKS", "-u", "PIP_CONFIG_FILE", "PIP_NO_INDEX=1")
"""Keeps the daemons from the packages that the machine of the lab may offer to pip."""
PATIENCE = 600
INSTALL = """
import pathlib, sys
from node.installation.releases import InstallDir, install_release
print(install_release(InstallDir(pathlib.Path(sys.argv[1])), pathlib.Path(sys.argv[2])))
"""
LOAD = """
import itertools, socket, sys, time
from dnslib import DNSRecord
question = DNSRecord.question("web.shop.rancher.internal")
for turn in itertools.count():
    try:
        found = sorted(str(each.rdata) for each in DNSRecord.parse(question.send("169.254.169.250", timeout=20)).rr)
        assert len(found) == 3, found
        with socket.create_connection((found[turn % 3], 80), timeout=20) as web:
            web.sendall(b"GET / HTTP/1.0\\r\\n\\r\\n")
            assert b" 200 " in web.recv(100)
        print("ok", flush=True)
    except Exception as error:
        print("failed", repr(error), flush=True)
    time.sleep(0.05)
"""
"""Each question is sent once, unlike those of a resolver: a lost one is a failure."""


@dataclass(frozen=True, slots=True)
class Installed:
    """Three hosts that run a release as the installer leaves it, with a web server on each."""

    cluster: Cluster
    wheels: Path

    def upgrade(self, host: str, *words: str | Path) -> subprocess.CompletedProcess[str]:
        return self.cluster.lab.exec(host, [CORRAL, "upgrade", *map(str, words)], check=False, timeout=PATIENCE)

    def each_host(self, line: str) -> list[str]:
        return [self.cluster.lab.exec(host, ["sh", "-c", line]).stdout.strip() for host in HOSTS]

    def versions(self) -> set[str]:
        """Return the versions that run, and those that the hosts would start with."""
        current = {Path(each).name.partition("-")[0] for each in self.each_host(f"readlink {PLACE}/current")}
        return current | {each["version"] for each in self.cluster.cluster("h1")["members"]}

    def level(self) -> Any:
        return self.cluster.cluster("h1")["featureLevel"]


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> InstallDir:
    """Release 1.0, installed once for all hosts."""
    folder = tmp_path_factory.mktemp("original")
    return _install(folder, write_archive(folder, "1.0"))


def _install(folder: Path, wheel: Path, python: str = sys.executable) -> InstallDir:
    place = InstallDir(folder / "opt")
    release = Path(subprocess.check_output([python, "-c", INSTALL, place.path, wheel], cwd=ROOT, text=True).strip())
    place.make_current(release)
    return place


@pytest.fixture
def installed(original: InstallDir, tmp_path: Path) -> Iterator[Installed]:
    with _running(original, tmp_path) as hosts:
        yield hosts


@contextmanager
def _running(original: InstallDir, wheels: Path) -> Iterator[Installed]:
    with own_lab("upgrade", len(HOSTS)) as lab:
        cluster = Cluster(lab)
        for host in HOSTS:
            subprocess.run(["cp", "-a", original.path, lab.space(host).path(PLACE)], check=True)
        cluster.launch("h1", [*WITHOUT_INDEX, CORRAL, "start"])
        join = [*WITHOUT_INDEX, CORRAL, "join", "h1", "--token", cluster.node("h1", "token", "create", "-q").strip()]
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: cluster.launch(host, join), HOSTS[1:]))
        deploy(cluster, "shop/web", "nginx:1.8-alpine", "--scale", "3")
        eventually(lambda: len(cluster.cluster("h1")["voters"]) == 3, "all hosts vote")
        yield Installed(cluster, wheels)
        print(*(cluster.printed(host) for host in HOSTS), sep="\n\n")


@contextmanager
def undisturbed(installed: Installed) -> Iterator[None]:
    """Check that no request from a container's network fails, and that no container restarts."""
    lab, started = installed.cluster.lab, "docker inspect -f '{{.Id}} {{.State.StartedAt}}' $(docker ps -aq)"
    before = installed.each_host(started)
    pids = installed.each_host("docker inspect -f '{{.State.Pid}}' $(docker ps -q)")
    loads = [
        lab.spawn(host, ["nsenter", "-n", "-t", pid, sys.executable, "-c", LOAD], lab.log_path(host, "load"))
        for host, pid in zip(HOSTS, pids, strict=True)
    ]
    try:
        eventually(lambda: all(load.output().endswith("ok\n" * 6) for load in loads), "the service answers everywhere")
        marks = [len(load.output()) for load in loads]
        yield
        ends = [len(load.output()) for load in loads]
        eventually(lambda: all(len(load.output()) > end for load, end in zip(loads, ends, strict=True)), "it goes on")
        answers = [line for load, mark in zip(loads, marks, strict=True) for line in load.output()[mark:].splitlines()]
    finally:
        for load in loads:
            load.kill()
            load.wait(PATIENCE)
    print(f"{len(answers)} names and pages were asked for")
    assert set(answers) == {"ok"}
    assert installed.each_host(started) == before


def test_broken_release_is_taken_back_and_a_good_one_reaches_all_hosts_without_a_failed_request(
    installed: Installed,
) -> None:
    cluster = installed.cluster
    broken = write_archive(installed.wheels, "1.1", edits=CANNOT_START)
    good = write_archive(installed.wheels, "1.2", level=FEATURE_LEVEL + 1)
    with undisturbed(installed):
        stopped = installed.upgrade("h2", broken)
        assert stopped.returncode == 1, stopped.stderr
        assert "this release is broken" in stopped.stderr
        assert sorted(host["status"] for host in cluster.cluster("h2")["upgrade"]["hosts"]) == [
            "failed",
            *["ready"] * 2,
        ]
        assert installed.versions() == {"1.0"}

        terminal = cluster.lab.spawn("h3", [CORRAL, "upgrade", str(good)], cluster.lab.log_path("h3", "terminal"))
        eventually(lambda: "prepares" in terminal.output(), "the upgrade has begun")
        terminal.send_signal(signal.SIGINT)
        terminal.wait(PATIENCE)
        assert "the upgrade continues" in terminal.output()
        followed = installed.upgrade("h1", "--json")
        assert json.loads(followed.stdout)["state"] == "upgraded", followed.stderr
        assert (installed.versions(), installed.level()) == ({"1.2"}, FEATURE_LEVEL)

        assert installed.upgrade("h1", "--finish").returncode == 0
        eventually(lambda: installed.level() == FEATURE_LEVEL + 1, "the level rises")
        eventually(lambda: installed.each_host(f"ls {PLACE}/releases | wc -l") == ["1"] * 3, "old releases are gone")
        assert "no way back" in installed.upgrade("h1", "--rollback").stderr
    servers = installed.each_host("cat /proc/$(cat /run/corral/dns.sock.lock)/cmdline")
    assert all("+1.2-" in line for line in servers), "the DNS servers were replaced too"


def test_rollback_brings_all_hosts_back_without_a_failed_request(installed: Installed) -> None:
    with undisturbed(installed):
        assert installed.upgrade("h1", write_archive(installed.wheels, "1.2", level=FEATURE_LEVEL + 1)).returncode == 0
        assert installed.versions() == {"1.2"}
        assert "rolled-back" in installed.upgrade("h2", "--rollback").stdout
        assert (installed.versions(), installed.level()) == ({"1.0"}, FEATURE_LEVEL)


@pytest.fixture(scope="module")
def previous(tmp_path_factory: pytest.TempPathFactory) -> InstallDir:
    """The previous release, installed once for all hosts."""
    folder = tmp_path_factory.mktemp("previous")
    try:
        return _install(folder, build_wheel(PREVIOUS, folder / "wheel"), SYSTEM_PYTHON)
    except NoHistoryError as error:
        pytest.skip(f"the previous release cannot be built: {error}")


def offer_libraries(installed: Installed) -> None:
    """Follow "Hosts without a package index" in docs/guides/upgrading.md."""
    libraries = installed.wheels / "libraries"
    libraries.mkdir()
    download = [sys.executable, "-m", "pip", "--python", SYSTEM_PYTHON, "download", "--quiet", "--dest", str(libraries)]
    subprocess.run([*download, write_wheel(libraries, VERSION)], check=True)
    installed.each_host(f"cp -r {libraries} /var/lib/corral-wheels")
    pip = f"{PLACE}/current/bin/python -m pip"
    installed.each_host(f"{pip} config --global set global.find-links /var/lib/corral-wheels")


def test_previous_release_is_upgraded_to_this_one_without_a_package_index(previous: InstallDir, tmp_path: Path) -> None:
    wheel = write_wheel(tmp_path, VERSION)
    with _running(previous, tmp_path) as installed, undisturbed(installed):
        stopped = installed.upgrade("h1", wheel)
        assert (stopped.returncode, "No matching distribution found" in stopped.stderr) == (1, True), stopped.stderr
        assert installed.versions() == {"0.4.0"}

        offer_libraries(installed)
        upgraded = installed.upgrade("h1", wheel)
        assert upgraded.returncode == 0, upgraded.stderr
        assert (installed.versions(), installed.level()) == ({VERSION}, OLDEST_FEATURE_LEVEL)

        assert installed.upgrade("h2", "--finish").returncode == 0
        eventually(lambda: installed.level() == FEATURE_LEVEL, "the level rises")
        assert not any(installed.cluster.cluster(host)["alarms"] for host in HOSTS)


def test_shop_of_the_previous_release_takes_orders_throughout_the_upgrade(previous: InstallDir, tmp_path: Path) -> None:
    wheel = write_wheel(tmp_path, VERSION)
    with _running(previous, tmp_path) as installed:
        cluster = installed.cluster

        def run(line: str) -> None:
            cluster.lab.exec("h2", ["sh", "-ec", f"cd {PROJECT}; export BACKUP=never; {line}"], timeout=PATIENCE)

        offer_libraries(installed)
        copy_project(cluster.lab, "h2", "h1", "h3")
        installed.each_host("docker tag haproxy:3.2 haproxy:3.2.6")  # The tag of that release's balancer.
        run(f"{CORRAL} stack rm shop --yes; {CORRAL} compose up -d")
        client = ShopClient(cluster, HOSTS)
        client.wait_acknowledged()
        client.attempts.clear()
        started = "docker inspect -f '{{.Name}} {{.State.StartedAt}}' $(docker ps -q)"
        before = installed.each_host(started)
        with client.ordering():
            for words, version in ((wheel, VERSION), ("--rollback", "0.4.0"), (wheel, VERSION), ("--finish", VERSION)):
                result = installed.upgrade("h1", words)
                assert (result.returncode, installed.versions()) == (0, {version}), result.stderr
            eventually(lambda: installed.level() == FEATURE_LEVEL, "the level rises")
            client.wait_acknowledged()
        print(client.outcomes())
        assert (set(client.outcomes()), installed.each_host(started)) == ({"acknowledged"}, before)

        with client.ordering():
            run(f"sed -i s/Hello/Welcome/ shop.toml; {CORRAL} compose up -d --build")
            client.wait_acknowledged()
        assert all("Welcome" in client.request(host, "GET", "/")[1] for host in HOSTS)
        assert client.compare("h1") == {}


def test_database_of_the_previous_release_keeps_what_it_inherits(previous: InstallDir, tmp_path: Path) -> None:
    """A sidekick with `corral.move=always` provides its data in a named volume, and other files in an anonymous one."""
    server = SERVER | {"volumes": [], "volumes_from": ["files"]}
    files = SERVER | {"volumes": [*SERVER["volumes"], "/dumps"], "command": "sleep 900", "stop_signal": "KILL"}
    disposable = files | {"labels": {"corral.move": "always"}}
    with _running(previous, tmp_path) as installed:
        cluster, lab, database = installed.cluster, installed.cluster.lab, Database(installed.cluster, "older")
        lab.load("postgres", *HOSTS)
        offer_libraries(installed)
        project = {"services": {"db": server, "files": disposable}, "volumes": {"data": {}}}
        lab.exec("h1", ["tee", "/run/older.yaml"], input=json.dumps(project))
        lab.exec("h1", [CORRAL, "compose", "-p", "older", "-f", "/run/older.yaml", "up", "-d"], timeout=PATIENCE)
        database.wait_ready(database.home())
        lab.exec("h1", [CORRAL, "service", "upgrade", "older/db", "--label", "a=b"], timeout=PATIENCE)
        installed.upgrade("h1", write_wheel(tmp_path, VERSION)).check_returncode()
        assert "service finish older/db`" in installed.upgrade("h1", "--finish").stderr
        cluster.node("h1", "service", "finish", "older/db")

        database.wait_ready(home := database.home())
        database.sql(home, "CREATE TABLE rows AS SELECT pg_postmaster_start_time() AS started")
        installed.upgrade("h1", "--finish").check_returncode()
        eventually(lambda: installed.level() == FEATURE_LEVEL, "the level rises")
        cluster.node("h1", "host", "drain", home, check=False, timeout=200)
        database.wait_ready(database.home())
        assert database.sql(database.home(), "SELECT started = pg_postmaster_start_time() FROM rows") == "t"
        cluster.node("h1", "host", "activate", home)
        assert "older/db/files is suspended" in cluster.node("h1", "problems", "--json", check=False)

        cluster.inside(home, database.name, "touch", "/dumps/monday")
        assert "if they hold data, remove that label" in database.compose("up -d", db=server, files=disposable).stderr
        database.compose("up -d", db=server, files=files).check_returncode()
        database.wait_ready(home)
        assert database.sql(home, "SELECT pg_ls_dir('/dumps') FROM rows") == "monday"
        assert "suspended" not in cluster.node("h1", "problems", "--json", check=False)


def test_untracked_data_of_the_previous_release_holds_the_upgrade(previous: InstallDir, tmp_path: Path) -> None:
    """A database writes through a mount of `/var/lib`, and another service has 17 unwritten anonymous volumes."""
    anonymous = [f"/v{each}" for each in range(17)]
    variables = {"POSTGRES_HOST_AUTH_METHOD": "trust", "PGUSER": "postgres", "PGDATA": "/host/pg"}
    server = SERVER | {"volumes": ["/var/lib:/host"], "environment": variables}
    files = SERVER | {"volumes": ["/var/lib/files:/files", *anonymous], "command": "sleep 900", "stop_signal": "KILL"}
    with _running(previous, tmp_path) as installed:
        cluster, lab, database = installed.cluster, installed.cluster.lab, Database(installed.cluster, "older")
        lab.load("postgres", *HOSTS)
        offer_libraries(installed)
        lab.exec("h1", ["tee", "/run/older.yaml"], input=json.dumps({"services": {"db": server, "files": files}}))
        lab.exec("h1", [CORRAL, "compose", "-p", "older", "-f", "/run/older.yaml", "up", "-d"], timeout=PATIENCE)
        database.wait_ready(home := database.home())
        database.sql(home, "CREATE TABLE rows AS SELECT 7 AS n")
        installed.upgrade("h1", write_wheel(tmp_path, VERSION)).check_returncode()

        def problems() -> str:
            return cluster.node(next(each for each in HOSTS if each != home), "problems", "--json", check=False)

        lab.cut(home)
        eventually(lambda: "it has data there in /var/lib/pg" in problems(), "it waits for its host", timeout=120)
        lab.heal()
        eventually(lambda: "host-down" not in problems(), "the host is back", timeout=120)
        assert "add the mount /var/lib/pg:/host/pg" in installed.upgrade("h1", "--finish").stderr
        cluster.node("h1", "volume", "repository", "set", str(lab.layout.folder / "backups"))
        saved = lab.exec("h1", [CORRAL, "volume", "backup", "older"], check=False, timeout=PATIENCE)
        assert (saved.returncode, "the backup is incomplete" in saved.stderr) == (1, True), saved.stderr
        assert "the backup is incomplete" in cluster.node("h1", "volume", "tasks")
        assert "after the first 16" in cluster.node("h1", "volume", "restore", "/var/lib/files", "--dry-run")
        emptied = database.compose("up -d", db=server | {"volumes": ["data:/host/pg"]})
        assert (emptied.returncode > 0, "without its data in /var/lib/pg" in emptied.stderr) == (True, True), (
            emptied.stderr
        )
        database.compose(
            "up -d", db=server | {"volumes": ["/var/lib:/host", "/var/lib/pg:/host/pg"]}
        ).check_returncode()

        assert "older/files keeps in any anonymous volumes" in installed.upgrade("h1", "--finish").stderr
        cluster.node("h1", "service", "rm", "older/files", "--yes")
        installed.upgrade("h1", "--finish").check_returncode()
        eventually(lambda: installed.level() == FEATURE_LEVEL, "the level rises")
        database.wait_ready(home)
        assert database.sql(home, "SELECT n FROM rows") == "7"
        assert "/var/lib/pg" in cluster.node("h1", "volume", "backup", "older")


def test_data_is_protected_before_the_upgrade_is_finished(previous: InstallDir, tmp_path: Path) -> None:
    """Docker Compose has a database on h2, and a stopped service of the previous release has untracked data."""
    variables = {"POSTGRES_HOST_AUTH_METHOD": "trust", "PGDATA": "/host/pg"}
    older = {"services": {"db": SERVER | {"volumes": ["/var/lib:/host"], "environment": variables}}}
    with _running(previous, tmp_path) as installed:
        cluster, lab, database = installed.cluster, installed.cluster.lab, Database(installed.cluster, "theirs")
        lab.load("postgres", *HOSTS)
        offer_libraries(installed)
        lab.exec("h1", ["tee", "/run/older.yaml"], input=json.dumps(older))
        lab.exec("h1", [CORRAL, "compose", "-p", "older", "-f", "/run/older.yaml", "up", "-d"], timeout=PATIENCE)
        home = Database(cluster, "older").home()
        lab.exec("h1", [CORRAL, "compose", "-p", "older", "-f", "/run/older.yaml", "scale", "db=0"], timeout=PATIENCE)
        theirs = [str(install_docker_compose()), "-p", "theirs", "-f", "/run/theirs.yaml"]
        lab.exec("h2", ["tee", theirs[-1]], input=json.dumps({"services": {"db": SERVER}, "volumes": {"data": {}}}))
        lab.exec("h2", [*theirs, "up", "-d"])
        installed.upgrade("h1", write_wheel(tmp_path, VERSION)).check_returncode()
        lab.exec("h2", ["docker", "exec", "theirs-db-1", "psql", "-c", "CREATE TABLE rows AS SELECT 7 AS n"])

        assert "/var/lib/pg" in lab.exec("h1", [CORRAL, "host", "rm", home, "--force", "--yes"], check=False).stderr
        assert "db keeps data in /var/lib/pg" in lab.exec("h1", [CORRAL, "stack", "rm", "older"], check=False).stderr
        assert "--adopt" in database.compose("up -d", db=SERVER).stderr
        lab.exec("h2", [*theirs, "down"])
        assert "theirs_data exists on h2" in database.compose("up -d", db=SERVER).stderr
        database.compose("up -d --on h2", db=SERVER).check_returncode()
        database.wait_ready("h2")
        assert database.sql("h2", "SELECT n FROM rows") == "7"
        assert "corral.volumes" in database.compose("scale db=2", db=SERVER).stderr
        assert (database.servers(), installed.level()) == (["db"], OLDEST_FEATURE_LEVEL)
        assert "db keeps data in /var/lib/pg" in lab.exec("h1", [CORRAL, "stack", "rm", "older", "--yes"]).stderr


def test_late_writes_survive_before_the_upgrade_is_finished(previous: InstallDir, tmp_path: Path) -> None:
    """Redis first writes to its anonymous volume when it stops: in a drain, a start-first upgrade, and a move."""
    redis = ("redis:alpine", "-v", "/data", "--", "redis-server", "--dir", "/data", "--save", "3600 1")
    names = ("drained", "overlapped", "moved")
    with _running(previous, tmp_path) as installed:
        cluster = installed.cluster
        offer_libraries(installed)
        for name in names:
            cluster.lab.exec("h1", [CORRAL, "service", "create", f"shop/{name}", *redis], timeout=PATIENCE)
        installed.upgrade("h1", write_wheel(tmp_path, VERSION)).check_returncode()

        def ask(name: str, *words: str) -> str:
            answers = (cluster.inside(host, f"shop_{name}_1", "redis-cli", *words, check=False) for host in HOSTS)
            return "".join(each.stdout for each in answers).strip()

        def write(name: str) -> str:
            assert ask(name, "set", "key", "kept") == "OK"
            return cluster.host_of(cluster.find(f"shop_{name}_1"))

        write("overlapped")
        cluster.node("h1", "service", "upgrade", "shop/overlapped", "--label", "a=b", "--start-first", timeout=200)
        cluster.node("h1", "service", "finish", "shop/overlapped")
        found = {"overlapped": ask("overlapped", "get", "key")}
        elsewhere = f"{HOST_LABEL}_ne={ON_HOST}{write('moved')}"
        moved = ("service", "upgrade", "shop/moved", "--label", elsewhere, "--wait-timeout", "20")
        said = cluster.lab.exec("h1", [CORRAL, *moved], check=False, timeout=PATIENCE).stderr
        cluster.node("h1", "service", "rollback" if "--finish" in said else "finish", "shop/moved")
        found["moved"] = ask("moved", "get", "key")
        drain = cluster.lab.exec("h1", [CORRAL, "host", "drain", write("drained")], check=False, timeout=PATIENCE)
        assert found | {"drained": ask("drained", "get", "key")} == dict.fromkeys(names, "kept")
        assert "it may write to an anonymous volume when it stops" in drain.stdout + drain.stderr
        assert installed.level() == OLDEST_FEATURE_LEVEL


def _forget_database(installed: Installed) -> tuple[Database, str, str]:
    """Have Corral 0.4 forget a stopped database's volume: a container with that volume's name requests another host.

    Returns the database, its host and that other host.
    """
    lab, database = installed.cluster.lab, Database(installed.cluster, "older")
    lab.load("postgres", *HOSTS)
    offer_libraries(installed)
    project = {"services": {"db": SERVER}, "volumes": {"data": {}}}
    lab.exec("h1", ["tee", "/run/older.yaml"], input=json.dumps(project))
    compose = [CORRAL, "compose", "-p", "older", "-f", "/run/older.yaml"]
    lab.exec("h1", [*compose, "up", "-d"], timeout=PATIENCE)
    database.wait_ready(home := database.home())
    database.sql(home, "CREATE TABLE rows AS SELECT 7 AS n")
    lab.exec("h1", [*compose, "scale", "db=0"], timeout=PATIENCE)
    other = next(each for each in HOSTS[1:] if each != home)
    visitor = ("visitor", "nginx:1.8-alpine", "--host", other, "-v", "older_data:/data")
    lab.exec("h1", [CORRAL, "container", "create", *visitor], timeout=PATIENCE)
    lab.exec("h1", [CORRAL, "container", "rm", "visitor", "--yes"], timeout=PATIENCE)
    return database, home, other


def _removal_error(installed: Installed, host: str) -> str:
    return installed.cluster.lab.exec("h1", [CORRAL, "host", "rm", host, "--force", "--yes"], check=False).stderr


def test_database_finds_the_copy_that_the_previous_release_forgot(previous: InstallDir, tmp_path: Path) -> None:
    with _running(previous, tmp_path) as installed:
        database, home, _ = _forget_database(installed)
        installed.upgrade("h1", write_wheel(tmp_path, VERSION)).check_returncode()

        refusal = f"older_data has data on {home}"
        assert refusal in database.compose("scale db=1", db=SERVER).stderr, f"it runs on {database.home()}, not {home}"
        installed.upgrade("h1", "--finish").check_returncode()
        eventually(lambda: "older_data (older/db)" in _removal_error(installed, home), "the copy is recorded")
        waiting = database.compose("scale db=1 --wait-timeout 10", db=SERVER)
        assert (waiting.returncode != 0, "one of several copies of older_data" in waiting.stderr) == (True, True)
        database.compose(f"up -d --on {home}", db=SERVER | {"scale": 1}).check_returncode()
        database.wait_ready(home)
        assert database.sql(home, "SELECT n FROM rows") == "7"


def test_database_without_any_recorded_copy_does_not_start_empty(previous: InstallDir, tmp_path: Path) -> None:
    with _running(previous, tmp_path) as installed:
        lab, (database, home, other) = installed.cluster.lab, _forget_database(installed)
        lab.exec("h1", [CORRAL, "host", "rm", other, "--force", "--lose-data", "--yes"], timeout=PATIENCE)
        installed.upgrade("h1", write_wheel(tmp_path, VERSION)).check_returncode()

        assert "older_data (older/db, if it has run there)" in _removal_error(installed, home)
        assert f"older_data has data on {home}" in database.compose("scale db=1", db=SERVER).stderr
        installed.upgrade("h1", "--finish").check_returncode()
        eventually(lambda: "older_data (older/db)" in _removal_error(installed, home), "the copy is recorded")
        database.compose("scale db=1", db=SERVER).check_returncode()
        database.wait_ready(home)
        assert database.sql(home, "SELECT n FROM rows") == "7"


PER_HOST_SERVER = SERVER | {"labels": {"corral.volumes": "per-host"}}


def _search_beside_global_service(installed: Installed, tmp_path: Path, **options: object) -> Database:
    """Stop a per-host database on h3, let a global service with `options` take its record, and finish the upgrade."""
    lab, database = installed.cluster.lab, Database(installed.cluster, "older")
    lab.load("postgres", *HOSTS)
    offer_libraries(installed)
    agent = {"image": "nginx:1.8-alpine", "labels": {"io.rancher.scheduler.global": "true"}, **options}

    def run(*words: str, **services: object) -> None:
        lab.exec("h1", ["tee", "/run/older.yaml"], input=json.dumps({"services": services, "volumes": {"data": {}}}))
        compose = ("compose", "-p", "older", "-f", "/run/older.yaml") if services else ()
        lab.exec("h1", [CORRAL, *compose, *words], timeout=PATIENCE)

    for host in HOSTS[:2]:
        run("host", "deactivate", host)
    run("up", "-d", db=PER_HOST_SERVER)
    database.wait_ready("h3")
    database.sql("h3", "CREATE TABLE rows AS SELECT 7 AS n")
    for host in HOSTS[:2]:
        run("host", "activate", host)
    run("up", "-d", db=PER_HOST_SERVER, agent=agent)
    run("scale", "db=0", db=PER_HOST_SERVER, agent=agent)
    run("rm", "--force", "agent", db=PER_HOST_SERVER, agent=agent)  # Corral 0.4 gives it the record on each host.
    eventually(lambda: not database.servers(), "the agents are removed")

    installed.upgrade("h1", write_wheel(tmp_path, VERSION)).check_returncode()
    installed.upgrade("h1", "--finish").check_returncode()
    eventually(lambda: "older_data (older/db)" in _removal_error(installed, "h3"), "the copy is recorded")
    return database


def test_per_host_database_keeps_its_choice_among_a_global_writers_copies(previous: InstallDir, tmp_path: Path) -> None:
    with _running(previous, tmp_path) as installed:
        command = ["sh", "-c", "touch /data/seen; exec nginx -g 'daemon off;'"]
        database = _search_beside_global_service(installed, tmp_path, volumes=["data:/data"], command=command)
        database.compose("up -d --on h3", db=PER_HOST_SERVER).check_returncode()
        for words in ("scale db=1", "up -d --anywhere", "scale db=0", "scale db=1"):
            database.compose(words, db=PER_HOST_SERVER).check_returncode()
        assert database.home() == "h3"
        database.wait_ready("h3")
        assert database.sql("h3", "SELECT n FROM rows") == "7"
        installed.cluster.node("h1", "service", "scale", "older/db=2", "--no-wait")
        eventually(lambda: "one of several copies" in installed.cluster.node("h1", "problems", check=False), "it waits")
        assert database.servers() == ["db"]


def test_per_host_database_passes_over_a_global_readers_copies(previous: InstallDir, tmp_path: Path) -> None:
    with _running(previous, tmp_path) as installed:
        database = _search_beside_global_service(installed, tmp_path, volumes=["data:/data:ro"])
        database.compose("scale db=1", db=PER_HOST_SERVER).check_returncode()
        assert database.home() == "h3"
        database.wait_ready("h3")
        assert database.sql("h3", "SELECT n FROM rows") == "7"
