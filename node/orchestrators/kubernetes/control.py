"""Keeps this host's part of the control plane."""

from node.model import Host, State
from node.orchestrators.keeper import KeeperOutside


class Control:
    """Its `step` follows the host's own work: the files of node.orchestrators.kubernetes.layout are there by then."""

    def __init__(self, outside: KeeperOutside) -> None:
        self._outside = outside

    def is_control(self, state: State, host: Host) -> bool:
        """Whether this host has data of etcd, or is about to."""
        return False

    def runs_api(self, state: State, host: Host) -> bool:
        """Whether an apiserver is to run on this host."""
        return False

    async def step(self, state: State, host: Host) -> str:
        """Return what it waits for, or ""; raises OrchestratorError."""
        return "waits for the control plane"
