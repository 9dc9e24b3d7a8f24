"""What a host is told that joins an environment with Kubernetes or Swarm."""

import socket
from pathlib import Path

import pytest

from node.capabilities.orchestrators.checks import check_for, check_swarm
from node.capabilities.orchestrators.kubernetes import layout
from node.capabilities.orchestrators.swarm import membership, model
from node.commands import UpdateEnvironment
from node.membership.admission import orchestration_findings
from node.plan.host import firewall_advice
from tests.fakes.states import done, grown

pytestmark = pytest.mark.tier(2)


async def test_host_without_kubelet_is_told_what_to_install(monkeypatch: pytest.MonkeyPatch) -> None:
    assert not orchestration_findings(grown(1), 5)
    (choice,) = orchestration_findings(done(grown(1), UpdateEnvironment(id=5, orchestration="kubernetes")), 5)
    monkeypatch.setenv("PATH", "")
    failed = {each.check: each.try_ for each in await check_for(choice.detail, "10.42.0.0/16") if not each.ok}
    assert "Kubernetes 1.34" in failed["kubelet"]
    assert failed["runc"] == "`apt-get install runc`"


async def test_docker_that_does_not_answer_is_a_finding(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr("node.capabilities.orchestrators.checks.DEFAULT_URL", f"unix://{tmp_path}/none")
    found = (await check_for("swarm", "10.42.0.0/16"))[0]
    assert (found.check, found.ok) == ("Swarm", False)


def test_swarm_needs_its_ports_and_no_live_restore_and_tells_of_another_swarm() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind(("127.0.0.1", 4790))
        failed = [each.check for each in check_swarm(model.LocalSwarm(state="inactive")) if not each.ok]
        assert "Swarm's port UDP 4790" in failed
        (other,) = check_swarm(model.LocalSwarm(state="active"))
    assert (other.level, "docker swarm leave" in other.try_) == ("warn", True)
    assert not check_swarm(model.LocalSwarm(state="inactive", has_live_restore=True))[0].ok


def test_advice_names_the_ports_that_the_keepers_use() -> None:
    (kubernetes,) = firewall_advice.describe_firewall("ufw", 1, 2, 3, "kubernetes")
    for port in (layout.API_PORT, layout.ETCD_PEER_PORT, layout.KUBELET_PORT):
        assert f"ufw allow {port}/tcp" in kubernetes.detail
    assert {(model.MANAGER_PORT, "tcp"), (membership.FIRST_DATA_PORT, "udp")} < {*firewall_advice.ports_for("swarm")}
