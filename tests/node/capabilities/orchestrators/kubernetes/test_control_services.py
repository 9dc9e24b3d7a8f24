"""Which programs of the control plane a host asks for."""

from pathlib import Path
from typing import Any

from msgspec.structs import replace

from node.capabilities.orchestrators.keeper import KeeperDependencies
from node.capabilities.orchestrators.kubernetes.control import ControlPlaneReconciler
from node.capabilities.orchestrators.kubernetes.finder import ApiFinder
from node.model import State
from tests.fakes.states import done
from tests.node.state.tables.test_system_stacks import KEEP, MEMBER, running


def test_clients_of_the_api_start_once_it_answers_and_stay_while_it_is_away(tmp_path: Path) -> None:
    unused: dict[str, Any] = dict.fromkeys(("replica", "engine", "ask", "seal_private", "now_ms", "rng", "offload"))
    finder, state = ApiFinder(tmp_path), running()
    control = ControlPlaneReconciler(KeeperDependencies(folder=tmp_path, **unused), finder)

    def wanted(state: State) -> dict[str, Any]:
        return control._services(state, state.hosts[1], MEMBER)

    assert set(wanted(state)) == {"etcd-1h1", "kube-apiserver-1h1"}
    finder.is_ready = True
    whole = wanted(state)
    assert len(whole) == 5
    finder.is_ready = False
    assert wanted(done(state, replace(KEEP, services=whole))) == whole
