"""The cluster setting that lets API clients reach a host's Docker socket, which amounts to root on that host.

Pure. The setting is checked when the API issues an access ticket, when a client uses the ticket, and again by the
target host. Which users may get a ticket is decided by the API, not here.
"""

from node.model import State

SETTING = "host.dockersocket"
DEFAULT = "true"


def is_docker_open(state: State) -> bool:
    """Whether access to Docker sockets is allowed, which requires that SETTING is unset or exactly `true`."""
    return state.settings.get(SETTING, DEFAULT) == DEFAULT
