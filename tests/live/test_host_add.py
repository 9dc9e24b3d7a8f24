"""`node host add` from a laptop, to bare lab hosts with systemd and a real sshd."""

import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from node.config import VERSION
from scripts.demolib.cluster import eventually
from scripts.lablib import Lab
from scripts.lablib.sshd import serve_ssh
from scripts.lablib.systemd import SystemdHost
from tests.fakes.releases import fake_archive, write_archive
from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

WATCH = "(timeout 300 sh -c 'while sleep 0.05; do cat /proc/[0-9]*/cmdline; done' >/run/arguments 2>/dev/null &)"


@dataclass(frozen=True, slots=True)
class Laptop:
    lab: Lab
    hosts: dict[str, SystemdHost]
    settings: list[str]

    def add(self, *words: str | Path) -> subprocess.CompletedProcess[str]:
        argv = ["corral", "host", "add", *map(str, words), *(f"--ssh-option={each}" for each in self.settings)]
        done = self.lab.exec("h4", argv, check=False, timeout=300)
        print(done.stdout, done.stderr)
        return done

    def versions(self) -> dict[str, str]:
        """Return the release of each host that is alive, as the saved context shows it."""
        members = json.loads(self.lab.exec("h4", ["corral", "status", "--json"]).stdout)["members"]
        return {each["hostName"]: each["version"] for each in members if each["status"] == "alive"}


@pytest.fixture
def laptop() -> Iterator[Laptop]:
    with own_lab("host-add", 4) as lab:
        hosts = {name: SystemdHost(lab, name) for name in ("h1", "h2", "h3")}
        yield Laptop(lab, hosts, serve_ssh(lab, list(hosts.values())))


def refuse_before_any_change(laptop: Laptop, archive: Path) -> None:
    laptop.hosts["h3"].run("systemctl stop ssh")
    assert "ssh does not reach root@h3" in laptop.add("root@h1", "root@h3", "--archive", archive).stderr
    laptop.hosts["h3"].run("systemctl start ssh")
    (other := archive.with_name("other.tar.xz")).write_bytes(fake_archive(VERSION, architecture="riscv64"))
    assert "h1 needs corral-VERSION-linux-" in laptop.add("root@h1", "--archive", other).stderr
    assert "corral" not in laptop.hosts["h1"].run("ls /opt").stdout


def found_despite_a_failure(laptop: Laptop, archive: Path) -> None:
    words = ("root@h1", "root@h2", "--archive", archive, "--label", "zone=a b")
    laptop.hosts["h2"].run("systemctl stop docker")
    failed = laptop.add(*words)
    assert (failed.returncode, "root@h2 could not join" in failed.stderr) == (1, True)
    assert "Secret key" in failed.stdout
    laptop.hosts["h2"].run(f"systemctl start docker; {WATCH}")
    again = laptop.add(*words)
    assert (again.returncode, "installing" in again.stderr) == (0, False)
    assert laptop.versions() == {"h1": VERSION, "h2": VERSION}
    arguments = laptop.hosts["h2"].run("cat /run/arguments; journalctl").stdout
    assert ("--token=-" in arguments, "corral1_" in arguments) == (True, False)
    assert laptop.hosts["h2"].run("systemctl is-enabled corral; ls /opt | grep corral").stdout.split() == [
        "enabled",
        "corral",
    ]
    assert "a b" in laptop.lab.exec("h4", ["corral", "host", "inspect", "h2"]).stdout


def bring_back_older_member(laptop: Laptop, archive: Path) -> None:
    older = write_archive(archive.parent, "0.1")
    install = f"{Path(__file__).parents[2]}/scripts/install {older}"
    laptop.hosts["h2"].run(f"{install} && systemctl restart corral")
    eventually(lambda: laptop.versions().get("h2") == "0.1", "h2 runs the older release")
    assert f"h2 needs {archive.name}" in laptop.add("root@h2", "--archive", older).stderr
    untouched = laptop.hosts["h1"].run("systemctl show -p MainPID corral").stdout
    assert laptop.add("root@h1", "root@h2", "root@h3", "--archive", archive).returncode == 0
    eventually(lambda: laptop.versions() == dict.fromkeys(laptop.hosts, VERSION), "all run this release")
    assert laptop.hosts["h1"].run("systemctl show -p MainPID corral").stdout == untouched


def test_hosts_become_a_cluster_and_the_command_can_be_repeated(laptop: Laptop, tmp_path: Path) -> None:
    archive = write_archive(tmp_path, VERSION)
    refuse_before_any_change(laptop, archive)
    found_despite_a_failure(laptop, archive)
    bring_back_older_member(laptop, archive)

    laptop.hosts["h3"].run("corral leave --yes")
    assert laptop.add("root@h3", "--new", "--archive", archive).returncode == 0
    assert laptop.versions() == {"h3": VERSION}
    assert "h1 is a member of another cluster" in laptop.add("root@h1", "--archive", archive).stderr
