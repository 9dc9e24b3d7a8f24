"""Containers are found by their processes, whatever the cgroup layout; what has ended is not."""

from pathlib import Path

import pytest

from node.engine.processes import MountTable, find_containers

ONE, OTHER = "1a" * 32, "2b" * 32


def process(proc: Path, pid: int, cgroup: str, state: str = "S", name: str = "sh") -> None:
    folder = proc / str(pid)
    folder.mkdir(parents=True)
    (folder / "cgroup").write_text(cgroup)
    (folder / "stat").write_text(f"{pid} ({name}) {state} 1 {pid} 0 -1")


@pytest.mark.parametrize(
    "cgroup",
    [
        f"0::/system.slice/docker-{ONE}.scope\n",
        f"0::/system.slice/docker-{ONE}.scope/init.scope\n",
        f"12:pids:/docker/{ONE}\n1:name=systemd:/docker/{ONE}\n",
        f"0::/../../shop/{ONE}\n",
    ],
)
def test_container_is_found_by_a_process(tmp_path: Path, cgroup: str) -> None:
    process(tmp_path, 1, "0::/init.scope\n")
    process(tmp_path, 7, cgroup)
    (tmp_path / "meminfo").touch()
    assert find_containers({ONE, OTHER}, tmp_path) == {ONE}
    assert find_containers({OTHER}, tmp_path) == frozenset()


def test_process_that_has_ended_does_not_count_whatever_its_name(tmp_path: Path) -> None:
    process(tmp_path, 7, f"0::/docker/{ONE}\n", state="Z", name="a) S (b")
    (tmp_path / "8").mkdir()  # It ends while we look.
    assert find_containers({ONE}, tmp_path) == frozenset()


def test_path_has_the_same_location_on_the_host_and_in_a_container(tmp_path: Path) -> None:
    for pid, mounts in {1: ["8:1 / /", "8:2 / /srv"], 7: ["0:9 / /", "8:1 /old /pg", r"8:2 /my\040db /pg"]}.items():
        process(tmp_path, pid, "")
        (tmp_path / f"{pid}/mountinfo").write_text("".join(f"2 1 {each} rw - ext4 /dev/x rw\n" for each in mounts))
    host, container, ended = (MountTable.of_process(pid, tmp_path) for pid in (1, 7, 8))
    assert host.locate("/srv/my db/data") == container.locate("/pg/data") == "8:2/my db/data"
    assert (host.locate("/srv2"), container.locate("/pg")) == ("8:1/srv2", "8:2/my db")
    assert (ended.locate("/pg"), host.locate("a-volume")) == (None, None)
