"""What a container must have to run a node, and how it finds the files of its host."""

import shlex
from pathlib import Path
from typing import Any

import pytest

from node.config import Folders
from node.installation.container import docker_run_command, missing_options, on_host, read_host_labels

DATA = "-v /var/lib/corral:/var/lib/corral"


def bind(source: str, target: str | None = None, *, is_writable: bool = True) -> dict[str, Any]:
    return {"Source": source, "Destination": target or source, "RW": is_writable}


def inspected(*data: dict[str, Any], profile: str = "unconfined", **changes: Any) -> dict[str, Any]:
    capabilities = ["NET_ADMIN", "CAP_SYS_ADMIN", "sys_ptrace"]
    config = {"NetworkMode": "host", "PidMode": "host", "Privileged": False, "CapAdd": capabilities}
    return {"HostConfig": config | changes, "AppArmorProfile": profile, "Mounts": [bind("/run/corral"), *data]}


@pytest.mark.parametrize(
    ("container", "missing"),
    [
        (inspected(bind("/var/lib/corral")), []),
        (inspected(bind("/var/lib"), CapAdd=None, Privileged=True, profile=""), []),
        (inspected(), [DATA]),
        (inspected(bind("/var/lib/corral", is_writable=False)), [DATA]),
        (inspected(bind("/srv/corral", "/var/lib/corral")), [DATA]),
        (inspected(bind("/var/lib"), bind("/var/lib/docker/volumes/x/_data", "/var/lib/corral")), [DATA]),
        (inspected(bind("/var/lib"), NetworkMode="default", PidMode=""), ["--network host", "--pid host"]),
        (inspected(bind("/var/lib"), CapAdd=["NET_ADMIN", "SYS_ADMIN"]), ["--cap-add SYS_PTRACE"]),
        (inspected(bind("/var/lib"), profile="docker-default"), ["--security-opt apparmor=unconfined"]),
    ],
)
def test_container_is_told_each_option_that_it_lacks(container: dict[str, Any], missing: list[str]) -> None:
    assert missing_options(container, Folders()) == missing


def test_line_mounts_the_chosen_folders_and_quotes_what_a_shell_would_read() -> None:
    words = shlex.split(docker_run_command(["start", "--label", "a=b c"], Folders(Path("/my data")), "c:1", ["X=a&b"]))
    assert "/my data:/my data" in words
    assert words[-6:] == ["-e", "X=a&b", "c:1", "start", "--label", "a=b c"]


@pytest.mark.parametrize("target", ["/run/resolv.conf", "../run/resolv.conf", "../../../var/run/resolv.conf"])
def test_links_of_the_host_never_lead_into_the_container(tmp_path: Path, target: str) -> None:
    for name in ("etc", "run", "var"):
        (tmp_path / name).mkdir()
    (tmp_path / "var/run").symlink_to("/run")
    (tmp_path / "etc/resolv.conf").symlink_to(target)
    assert on_host("/etc/resolv.conf", tmp_path) == tmp_path / "run/resolv.conf"


def test_link_to_itself_is_given_up(tmp_path: Path) -> None:
    (tmp_path / "loop").symlink_to("loop")
    assert not on_host("/loop", tmp_path).exists()


def test_labels_are_read_as_the_join_script_reads_them() -> None:
    assert read_host_labels("a=b&owner=R%26D&share=5%25&odd=%2526%20") == ("a=b", "owner=R&D", "share=5%", "odd=%26%20")
    assert read_host_labels("") == ()


def test_no_registry_can_answer_for_the_image_of_the_line() -> None:
    registry, _, _ = shlex.split(docker_run_command(["start"], Folders()))[-2].partition("/")
    assert registry.endswith(".invalid"), "Docker asks its hub for a name without a registry"
