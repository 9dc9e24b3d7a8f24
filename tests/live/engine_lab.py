"""One lab host with a real engine, and a client of it, for the engine's contracts."""

import gc
import warnings
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

from node.engine.dockerd import DockerEngine
from scripts.lablib import Lab
from tests.labs import own_lab
from tests.node.engine.contract import EngineContract
from tests.tiers import variants

HOST = "h1"
ENGINES = variants(["machine"], ["trixie", "sid:containerd"])
"""The engines on which the contracts run."""


@contextmanager
def one_host(name: str, engine: str = "machine") -> Iterator[Lab]:
    """Bring up a lab of one host."""
    with own_lab(name, 1, engines=[engine]) as made:
        yield made
    # The client library leaves the sockets of broken conversations to the garbage collector.
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", ResourceWarning)
        gc.collect()


@asynccontextmanager
async def client_of(lab: Lab) -> AsyncIterator[DockerEngine]:
    """Talk to the host's engine."""
    # A folder that the engine sees, too, so that it can mount what is written there.
    url = f"unix://{lab.docker_socket(HOST)}"
    root = lab.space(HOST).path("/")
    made = DockerEngine(EngineContract.cluster, resolv_dir=lab.layout.folder / "resolv", url=url, host_root=root)
    # Two first calls at once would each make a client, and only one of them could be closed.
    await made.version()
    yield made
    close(made)


def close(engine: DockerEngine) -> None:
    """Close its connections: an engine has no end of its own, it lives as long as the daemon."""
    if engine._client is not None:
        engine._client.close()
