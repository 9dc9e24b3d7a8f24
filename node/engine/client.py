"""Where Docker listens, and a client for a few blocking calls, outside the Engine."""

from collections.abc import Iterator
from contextlib import closing, contextmanager

import docker
import docker.errors

from node.engine.errors import engine_error
from node.installation.container import DOCKER_SOCKET, on_host

DEFAULT_URL = f"unix://{on_host(DOCKER_SOCKET)}"
"""The URL of Docker's socket.

When Corral runs in a container, the path leads through the host's file system: a bind-mounted socket would stop working
when Docker restarts with live-restore.
"""
CALL_TIMEOUT = 120
"""Seconds that the client waits for Docker to respond to a call."""


@contextmanager
def open_docker(url: str = DEFAULT_URL) -> Iterator[docker.APIClient]:
    """Yield a client; its errors become EngineError."""
    try:
        with closing(docker.APIClient(base_url=url, version="auto", timeout=CALL_TIMEOUT)) as client:
            yield client
    except (docker.errors.DockerException, OSError) as error:
        raise engine_error(error) from error
