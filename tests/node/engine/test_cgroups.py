"""What containers use is read from cgroups of both versions."""

from collections.abc import Mapping
from pathlib import Path

import pytest

from node.engine.cgroups import Cgroups
from node.ports import UsageCounters

WEB, SIDEKICK, ON_HOST = "a" * 64, "b" * 64, "c" * 64
NET = """Inter-|   Receive                    |  Transmit
 face |bytes packets errs drop fifo frame compressed multicast|bytes packets errs drop fifo colls carrier compressed
    lo: 999 1 0 0 0 0 0 0 999 1 0 0 0 0 0 0
  eth0: 30 1 0 0 0 0 0 0 40 1 0 0 0 0 0 0
"""
V2 = {
    "system.slice/docker-ID.scope/cgroup.procs": "PID\n",
    "system.slice/docker-ID.scope/cpu.stat": "usage_usec 1500000\nuser_usec 7\n",
    "system.slice/docker-ID.scope/memory.current": "5000\n",
    "system.slice/docker-ID.scope/memory.stat": "anon 1\ninactive_file 1000\n",
    "system.slice/docker-ID.scope/io.stat": "8:0 rbytes=20 wbytes=60 rios=1\n8:16 rbytes=30 wbytes=0 rios=1\n",
    "cgroup.controllers": "cpu io memory\n",
}
V1 = {
    "memory/docker/ID/cgroup.procs": "PID\n",
    "cpuacct/docker/ID/cpuacct.usage": "1500000000\n",
    "memory/docker/ID/memory.usage_in_bytes": "5000\n",
    "memory/docker/ID/memory.stat": "inactive_file 1\ntotal_inactive_file 1000\n",
    "blkio/docker/ID/blkio.throttle.io_service_bytes_recursive": "8:0 Read 50\n8:0 Write 60\nTotal 110\n",
}


def write(folder: Path, files: Mapping[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def start(cgroups: Cgroups, files: Mapping[str, str], external_id: str, pid: str, network: str = "") -> None:
    write(cgroups.root, {name.replace("ID", external_id): text.replace("PID", pid) for name, text in files.items()})
    write(cgroups.proc, {"self/ns/net": "", f"{pid}/net/dev": NET, f"{pid}/ns/net": ""})
    if network:
        (cgroups.proc / pid / "ns/net").unlink()
        (cgroups.proc / pid / "ns/net").symlink_to(cgroups.proc / network / "ns/net")


@pytest.mark.parametrize("files", [V1, V2])
def test_counters_are_read_and_each_network_counts_once(tmp_path: Path, files: Mapping[str, str]) -> None:
    cgroups = Cgroups(tmp_path / "cgroup", tmp_path / "proc")
    start(cgroups, files, WEB, "11")
    used = UsageCounters(1.5, 4000, 30, 40, 50, 60)
    assert cgroups.measure([WEB, SIDEKICK]) == {WEB: used}
    start(cgroups, files, SIDEKICK, "12", network="11")
    start(cgroups, files, ON_HOST, "13", network="self")
    silent = used._replace(received=0, sent=0)
    assert cgroups.measure([WEB, SIDEKICK, ON_HOST]) == {WEB: used, SIDEKICK: silent, ON_HOST: silent}


def test_container_cannot_make_the_cgroup_of_another(tmp_path: Path) -> None:
    cgroups = Cgroups(tmp_path / "cgroup", tmp_path / "proc")
    start(cgroups, V1, f"{WEB}/{SIDEKICK}", "11")
    assert cgroups.measure([SIDEKICK]) == {}
