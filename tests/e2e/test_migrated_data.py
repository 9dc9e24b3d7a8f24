"""Databases of release 0.4, which did not record all their data, keep it after an upgrade straight to this release."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.config import FEATURE_LEVEL
from node.installation.layout import InstallDir
from scripts.buildlib.cores import RELEASES
from scripts.demolib.cluster import eventually
from tests.e2e.test_database import SERVER, Database
from tests.e2e.test_self_upgrade import CORRAL, HOSTS, PATIENCE, Installed, install_commit, running, write_bridge

pytestmark = pytest.mark.tier(4)


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> InstallDir:
    return install_commit(RELEASES[4], tmp_path_factory.mktemp("release"))


@pytest.fixture
def installed(release: InstallDir, tmp_path: Path) -> Iterator[Installed]:
    with running(release, tmp_path) as hosts:
        hosts.cluster.lab.load("postgres", *HOSTS)
        yield hosts


def old(installed: Installed, *words: str) -> None:
    installed.cluster.lab.exec("h1", [CORRAL, *words], timeout=PATIENCE)


def compose(installed: Installed, stack: str, line: str, **services: object) -> None:
    project = json.dumps({"services": services, "volumes": {"data": {}}})
    installed.cluster.lab.exec("h1", ["tee", "/run/older.yaml"], input=project)
    old(installed, "compose", "-p", stack, "-f", "/run/older.yaml", *line.split())


def fill(installed: Installed, stack: str, **services: object) -> tuple[Database, str]:
    """Deploy a database with one row; return it and its host."""
    compose(installed, stack, "up -d", **services)
    database = Database(installed.cluster, stack)
    database.wait_ready(home := database.home())
    database.sql(home, "CREATE TABLE rows AS SELECT 7 AS n")
    return database, home


def upgrade(installed: Installed) -> None:
    done = installed.upgrade("h1", write_bridge(installed.wheels))
    assert done.returncode == 0, done.stderr
    eventually(lambda: installed.level() == FEATURE_LEVEL, "the barrier is passed")


def has_row(database: Database, host: str) -> bool:
    database.wait_ready(host)
    return database.sql(host, "SELECT n FROM rows") == "7"


def test_stopped_database_whose_record_was_erased_does_not_start_empty(installed: Installed) -> None:
    """0.4 forgets a volume when a container with that volume's name requests another host."""
    database, home = fill(installed, "older", db=SERVER)
    compose(installed, "older", "scale db=0", db=SERVER)
    other = next(each for each in HOSTS[1:] if each != home)
    old(installed, "container", "create", "visitor", "nginx:1.8-alpine", "--host", other, "-v", "older_data:/data")
    old(installed, "container", "rm", "visitor", "--yes")
    upgrade(installed)

    removal = installed.cluster.lab.exec("h1", [CORRAL, "host", "rm", home, "--force", "--yes"], check=False)
    assert "older_data (older/db)" in removal.stderr
    if (scaled := database.compose("scale db=1 --wait-timeout 20", db=SERVER)).returncode != 0:
        assert "`node volume bind older_data HOST`" in scaled.stderr
        installed.cluster.node("h1", "volume", "bind", "older_data", home)
        database.wait_ready(home)
    assert (database.home(), has_row(database, home)) == (home, True)


def test_inherited_and_untracked_data_stay_where_they_are(installed: Installed) -> None:
    """One database gets its volume from a sidekick with `corral.move=always`; another writes through `/var/lib`."""
    cluster = installed.cluster
    files = SERVER | {"command": "sleep 900", "stop_signal": "KILL", "labels": {"corral.move": "always"}}
    heir, heir_home = fill(installed, "heir", db=SERVER | {"volumes": [], "volumes_from": ["files"]}, files=files)
    variables = {"POSTGRES_HOST_AUTH_METHOD": "trust", "PGUSER": "postgres", "PGDATA": "/host/pg"}
    server = SERVER | {"volumes": ["/var/lib:/host"], "environment": variables}
    untracked, home = fill(installed, "untracked", db=server)
    upgrade(installed)

    listed = cluster.node("h1", "volume", "ls")
    assert ("heir_data" in listed, "/var/lib/pg" in listed) == (True, True), listed
    for host in {heir_home, home}:
        cluster.node("h1", "host", "drain", host, check=False, timeout=200)
        cluster.node("h1", "host", "activate", host)
    assert (has_row(heir, heir_home), has_row(untracked, home)) == (True, True)

    emptied = untracked.compose("up -d", db=server | {"volumes": ["data:/host/pg"]})
    assert (emptied.returncode > 0, "--abandon-data /var/lib/pg" in emptied.stderr) == (True, True), emptied.stderr
    mended = untracked.compose("up -d", db=server | {"volumes": ["/var/lib:/host", "/var/lib/pg:/host/pg"]})
    assert (mended.returncode, has_row(untracked, home)) == (0, True), mended.stderr
