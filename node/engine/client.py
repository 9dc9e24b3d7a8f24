"""Where Docker listens, which version of its API Corral speaks, and a client for blocking calls outside the Engine."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from inspect import signature
from typing import Any, Protocol

import docker
import docker.errors
from docker.constants import MINIMUM_DOCKER_API_VERSION
from docker.types import ContainerConfig
from trio import CapacityLimiter

from node.engine.errors import engine_error
from node.installation.container import DOCKER_SOCKET, on_host

DEFAULT_URL = f"unix://{on_host(DOCKER_SOCKET)}"
"""The URL of Docker's socket.

When Corral runs in a container, the path leads through the host's file system: a bind-mounted socket would stop working
when Docker restarts with live-restore.
"""
CALL_TIMEOUT = 120
"""Seconds that the client waits for Docker to respond to a call."""
NEWEST_API = "1.45"
"""The newest version of the Engine API that Corral asks for. Later ones remove fields from responses."""


class _DockerClient(docker.APIClient):
    def create_container_config(self, *args: Any, **named: Any) -> Any:
        """Pass a health check on as it is: the library would drop its `StartInterval`."""
        given = signature(ContainerConfig).bind(self.api_version, *args, **named).arguments
        return super().create_container_config(*args, **named) | {"Healthcheck": given.get("healthcheck")}


def fetch_version(url: str, timeout: int = CALL_TIMEOUT) -> Mapping[str, Any]:
    """Request the version without an API version in the path, which every engine answers."""
    with closing(docker.APIClient(base_url=url, version=MINIMUM_DOCKER_API_VERSION, timeout=timeout)) as client:
        response: Mapping[str, Any] = client.version(api_version=False)
        return response


def choose_api(response: Mapping[str, Any]) -> str:
    """Return the Docker API version to use, given the engine's `response` to `GET /version`.

    This is the newest version that both the engine and Corral support. If they have none in common because
    the engine is too new, it is the engine's oldest version: what Corral uses has hardly changed since 1.24.
    """
    newest = min(str(response["ApiVersion"]), NEWEST_API, key=_parts)
    return max(newest, str(response.get("MinAPIVersion") or newest), key=_parts)


def _parts(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split("."))


def new_client(url: str, timeout: int = CALL_TIMEOUT) -> docker.APIClient:
    """Return a client that speaks the version that `choose_api` picks for the engine at `url`."""
    return _DockerClient(base_url=url, version=choose_api(fetch_version(url, timeout)), timeout=timeout)


@contextmanager
def open_docker(url: str = DEFAULT_URL) -> Iterator[docker.APIClient]:
    """Yield a client; its errors become EngineError."""
    try:
        with closing(new_client(url)) as client:
            yield client
    except (docker.errors.DockerException, OSError) as error:
        raise engine_error(error) from error


class DockerCall(Protocol):
    """Runs a function with Docker's client in a thread, of `limiter` if that is given. Raises EngineError."""

    async def __call__[T](
        self, call: Callable[[docker.APIClient], T], *, limiter: CapacityLimiter | None = None
    ) -> T: ...
