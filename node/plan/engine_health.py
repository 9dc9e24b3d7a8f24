"""Interprets the Docker problems that hosts report, and provides their descriptions and remedies.  Pure."""

from collections.abc import Mapping

from node.model import SILENT_ENGINE, EngineProblem, Host, State

GRACE = 120.0
"""Seconds that a host's Docker may be unresponsive before its exited containers are replaced on other hosts.

Restarting or upgrading Docker takes less time than this.
"""

ENGINE_PROBLEM_TEXTS: Mapping[EngineProblem, tuple[str, str]] = {
    "down": ("Docker does not run", "start it there with `systemctl start docker`"),
    "hangs": ("Docker hangs", "restart it there with `systemctl restart docker`"),
    "no-rules": (
        "Docker's firewall rules are gone",
        "restart Docker there with `systemctl restart docker`; published ports are dead until then",
    ),
}
"""The (description, remedy) shown to users for each Docker problem."""
FULL_DISK = (
    "Docker's disk is nearly full",
    "free some space there, see `docker system df` and `df /var/lib/docker /var/lib/containerd`;"
    " it gets no new containers",
)
"""The (description, remedy) shown to users for a nearly full disk."""


def is_engine_responsive(host: Host) -> bool:
    """Whether the host's Docker can start and stop containers."""
    return host.engine_trouble not in SILENT_ENGINE


def is_given_up(host: Host, now: int) -> bool:
    """Whether the host's Docker has been unresponsive for at least GRACE seconds. `now` is in epoch milliseconds."""
    return host.engine_silent_since is not None and now - host.engine_silent_since >= GRACE * 1000


def explain_engine(host: Host) -> tuple[str, str] | None:
    """Return what is wrong with the host's Docker and what to do; None if it works, or if the host is down."""
    texts = ENGINE_PROBLEM_TEXTS.get(host.engine_trouble)
    if host.disk_is_full:  # First, since it may be why Docker fails.
        texts = FULL_DISK if texts is None else (f"{FULL_DISK[0]}, and {texts[0]}", f"free some space, then {texts[1]}")
    return texts if host.up else None


def describe_engine(host: Host) -> str | None:
    """Return the result of `explain_engine` as one string."""
    texts = explain_engine(host)
    return None if texts is None else ": ".join(texts)


def hosts_without_engine(state: State) -> list[Host]:
    """Return the hosts that are up and report any Docker problem, even if it is only a nearly full disk."""
    return [host for host in state.hosts.values() if host.removed is None and explain_engine(host) is not None]
