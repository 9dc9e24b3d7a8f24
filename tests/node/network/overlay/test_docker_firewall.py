"""Docker's lost rules are noticed after each kind of flush, and never missed where Docker makes none."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from node.network.overlay.docker_firewall import has_rules, read_settings

WHOLE = {
    "nat": "-P PREROUTING ACCEPT\n-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER\n",
    "filter": "-P FORWARD DROP\n-A FORWARD -j DOCKER-USER\n-A FORWARD -j DOCKER-FORWARD\n",
}


def host(tables: dict[str, str], *, nft: bool = False) -> object:
    def run(command: Sequence[str]) -> str | None:
        if command[0] == "nft":
            return "table ip docker-bridges {}" if nft else None
        return tables.get(command[command.index("-t") + 1])

    return run


@pytest.mark.parametrize(
    ("tables", "settings", "expected"),
    [
        (WHOLE, {}, True),
        ({"nat": "-P PREROUTING ACCEPT\n", "filter": "-P FORWARD ACCEPT\n"}, {}, False),
        ({**WHOLE, "filter": "-P FORWARD DROP\n"}, {}, False),
        ({**WHOLE, "nat": "-P PREROUTING ACCEPT\n"}, {"iptables": "true"}, False),
        ({"nat": "", "filter": ""}, {"iptables": False}, True),
        ({"nat": "", "filter": ""}, {"iptables": "false"}, True),
        ({}, {}, True),
        ({"nat": "", "filter": ""}, {"firewall-backend": "nftables"}, False),
    ],
)
def test_flush_is_told_from_a_docker_that_makes_no_rules(
    tables: dict[str, str], settings: dict[str, object], expected: bool
) -> None:
    assert has_rules(settings, host(tables)) is expected  # type: ignore[arg-type]


def test_rules_in_a_table_of_nftables_count_where_docker_uses_it() -> None:
    assert has_rules({"firewall-backend": "nftables"}, host({}, nft=True))  # type: ignore[arg-type]


def docker(root: Path, *options: str, config: str | None = None, at: str = "etc/docker/daemon.json") -> Path:
    for folder in ("run", "proc/42", "etc/docker"):
        (root / folder).mkdir(parents=True)
    (root / "run/docker.pid").write_text("42")
    (root / "proc/42/cmdline").write_text("\0".join(("/usr/bin/dockerd", *options, "")))
    if config is not None:
        (root / at).write_text(config)
    return root


def test_settings_come_from_the_running_docker(tmp_path: Path) -> None:
    assert read_settings(tmp_path) is None, "no Docker runs"
    root = docker(
        tmp_path, "-H", "fd://", "--iptables=false", "--config-file", "/etc/d.json", config="{}", at="etc/d.json"
    )
    found = read_settings(root)
    assert found is not None
    assert found["iptables"] == "false"


@pytest.mark.parametrize(
    ("config", "expected"), [('{"iptables": false}', {"iptables": False}), (None, {}), ("{", None), ("[]", None)]
)
def test_settings_in_the_file_count_and_a_broken_file_is_no_answer(
    tmp_path: Path, config: str | None, expected: object
) -> None:
    assert read_settings(docker(tmp_path, config=config)) == expected
