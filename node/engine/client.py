"""Where Docker listens, and a client for a few blocking calls, outside the Engine."""

from collections.abc import Iterator
from contextlib import closing, contextmanager

import docker
import docker.errors

from node.engine.errors import engine_error
from node.installation.container import DOCKER_SOCKET, on_host

DEFAULT_URL = f"unix://{on_host(DOCKER_SOCKET)}"
"""Docker's socket.  In Corral's image this avoids the mounted socket, which dies in a restart with live-restore."""
CALL_TIMEOUT = 120


@contextmanager
def open_docker(url: str = DEFAULT_URL) -> Iterator[docker.APIClient]:
    """Yield a client; its errors become EngineError."""
    try:
        with closing(docker.APIClient(base_url=url, version="auto", timeout=CALL_TIMEOUT)) as client:
            yield client
    except (docker.errors.DockerException, OSError) as error:
        raise engine_error(error) from error
