"""A client of Docker for a few blocking calls, outside the Engine."""

from collections.abc import Iterator
from contextlib import closing, contextmanager

import docker
import docker.errors

from node.engine.dockerd import CALL_TIMEOUT, DEFAULT_URL
from node.engine.errors import engine_error


@contextmanager
def open_docker(url: str = DEFAULT_URL) -> Iterator[docker.APIClient]:
    """Yield a client; its errors become EngineError."""
    try:
        with closing(docker.APIClient(base_url=url, version="auto", timeout=CALL_TIMEOUT)) as client:
            yield client
    except (docker.errors.DockerException, OSError) as error:
        raise engine_error(error) from error
