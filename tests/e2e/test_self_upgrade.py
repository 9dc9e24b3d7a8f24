"""`node upgrade` on three hosts, while containers on each ask for names and pages of the others."""

import json
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from node.config import FEATURE_LEVEL, VERSION
from node.installation.layout import InstallDir
from scripts.buildlib import bridging
from scripts.demolib.cluster import Cluster, eventually
from scripts.demolib.shop import PROJECT, ShopClient, copy_project
from scripts.lightlib.cluster import ROOT
from scripts.lightlib.releases import PREVIOUS, SYSTEM_PYTHON, build_wheel
from tests.e2e.day import deploy
from tests.fakes.releases import CANNOT_START, write_archive
from tests.labs import own_lab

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


def _install(folder: Path, file: Path, python: str = sys.executable, source: Path = ROOT) -> InstallDir:
    place = InstallDir(folder / "opt")
    release = subprocess.check_output([python, "-c", INSTALL, place.path, file], cwd=source, text=True)
    place.make_current(Path(release.strip()))
    return place


@pytest.fixture
def installed(original: InstallDir, tmp_path: Path) -> Iterator[Installed]:
    with running(original, tmp_path) as hosts:
        yield hosts


@contextmanager
def running(original: InstallDir, wheels: Path) -> Iterator[Installed]:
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
        assert json.loads(followed.stdout)["state"] == "finished", followed.stderr
        assert (installed.versions(), installed.level()) == ({"1.2"}, FEATURE_LEVEL + 1)
        assert installed.upgrade("h1", "--finish").returncode == 0
        eventually(lambda: installed.each_host(f"ls {PLACE}/releases | wc -l") == ["1"] * 3, "old releases are gone")
        assert "no way back" in installed.upgrade("h1", "--rollback").stderr
    servers = installed.each_host("cat /proc/$(cat /run/corral/dns.sock.lock)/cmdline")
    assert all("+1.2-" in line for line in servers), "the DNS servers were replaced too"


def test_rollback_brings_all_hosts_back_without_a_failed_request(installed: Installed) -> None:
    with undisturbed(installed):
        assert installed.upgrade("h1", write_archive(installed.wheels, "1.2")).returncode == 0
        assert installed.versions() == {"1.2"}
        assert "rolled-back" in installed.upgrade("h2", "--rollback").stdout
        assert (installed.versions(), installed.level()) == ({"1.0"}, FEATURE_LEVEL)


def install_commit(commit: str, folder: Path) -> InstallDir:
    """Install an earlier release as its own installer does, but so that each host's copy of it runs that copy."""
    place = _install(folder, build_wheel(commit, folder / "wheel"), SYSTEM_PYTHON, folder / "wheel/source")
    python = f"{PLACE}/releases/{place.current.resolve().name}/bin/python"
    place.program.write_text(f'#!/bin/sh\nexec {python} -P -m node "$@"\n')
    return place


def write_bridge(folder: Path, version: str = VERSION, **more: Any) -> Path:
    return bridging.write_bridge(write_archive(folder, version, **more), folder)


@pytest.fixture(scope="module")
def previous(tmp_path_factory: pytest.TempPathFactory) -> InstallDir:
    """The previous release, installed once for all hosts."""
    return install_commit(PREVIOUS, tmp_path_factory.mktemp("previous"))


def test_failure_on_the_second_host_brings_all_back_to_the_previous_release(
    previous: InstallDir, tmp_path: Path
) -> None:
    first = tmp_path / "first"
    claim = f"    __import__('os').path.lexists('{first}') or Path('{first}').symlink_to(identity.name)\n"
    check = f"        if Path('{first}').readlink().name != identity.name: raise SystemExit('broken here')\n"
    line = "        folder.restore_tls_file(identity)\n"
    bridge = write_bridge(tmp_path, edits={"node/daemon.py": (line, f"    {claim}{check}{line}")})
    with running(previous, tmp_path) as installed:
        with undisturbed(installed):
            stopped = installed.upgrade("h1", bridge)
            assert (stopped.returncode, "broken here" in stopped.stderr) == (1, True), stopped.stderr
            eventually(
                lambda: installed.cluster.cluster("h1")["upgrade"]["state"] == "rolled-back", "all go back", timeout=200
            )
            assert (installed.versions(), installed.level()) == ({"0.5.0"}, 5)
        for host in HOSTS:
            installed.cluster.lab.exec(host, [CORRAL, "stack", "create", f"from-{host}"])


def test_shop_of_the_previous_release_takes_orders_throughout_the_upgrade(previous: InstallDir, tmp_path: Path) -> None:
    bridge = write_bridge(tmp_path)
    with running(previous, tmp_path) as installed:
        cluster = installed.cluster

        def run(line: str) -> None:
            cluster.lab.exec("h2", ["sh", "-ec", f"cd {PROJECT}; export BACKUP=never; {line}"], timeout=PATIENCE)

        copy_project(cluster.lab, "h2", "h1", "h3")
        run(f"{CORRAL} stack rm shop --yes; {CORRAL} compose up -d")
        client = ShopClient(cluster, HOSTS)
        client.wait_acknowledged()
        client.attempts.clear()
        started = "docker inspect -f '{{.Name}} {{.State.StartedAt}}' $(docker ps -q)"
        before = installed.each_host(started)
        with client.ordering(), ThreadPoolExecutor() as pool:
            upgrade = pool.submit(installed.upgrade, "h1", bridge, "--finish")
            eventually(lambda: "restarting" in json.dumps(cluster.cluster("h1")["upgrade"]), "a turn", timeout=PATIENCE)
            paused_at = time.monotonic()
            assert upgrade.result().returncode == 0, upgrade.result().stderr
            eventually(lambda: installed.level() == FEATURE_LEVEL, "the barrier is passed")
            print(f"changes paused for at most {time.monotonic() - paused_at:.0f} s")
            assert (installed.upgrade("h2", "--finish").returncode, installed.versions()) == (0, {VERSION})
            client.wait_acknowledged()
        print(client.outcomes())
        assert (set(client.outcomes()), installed.each_host(started)) == ({"acknowledged"}, before)
        assert not any(cluster.cluster(host)["alarms"] for host in HOSTS)

        with client.ordering():
            run(f"sed -i s/Hello/Welcome/ shop.toml; {CORRAL} compose up -d --build")
            client.wait_acknowledged()
        assert all("Welcome" in client.request(host, "GET", "/")[1] for host in HOSTS)
        assert client.compare("h1") == {}
