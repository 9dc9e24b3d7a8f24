"""Corral's own image on the hosts of a lab: built, loaded, and run by the line that users get."""

import subprocess
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from node.config import Folders
from node.installation.container import IMAGE, docker_run_command
from scripts.demolib.cluster import Cluster, NotSoError, eventually
from scripts.lablib import Lab, LabError
from scripts.lablib.layout import REPO


def load_image(lab: Lab, hosts: Sequence[str]) -> None:
    """Build the image of this checkout, without a registry, and load it on these hosts."""
    with tempfile.TemporaryDirectory() as folder:
        command = [str(REPO / "scripts/build"), "image", "--base", "mmdebstrap", "--into", folder]
        built = subprocess.run(command, capture_output=True, text=True, check=False)
        if built.returncode:
            raise LabError(f"the image was not built:\n{built.stderr[-3000:]}")
        load = ["docker", "load", "-i", built.stdout.strip()]
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: lab.exec(host, load, timeout=300), hosts))


def run_node(cluster: Cluster, host: str, *words: str, image: str = IMAGE, variables: Sequence[str] = ()) -> None:
    """Run `corral WORDS` from the image, and wait until the host is active."""
    cluster.lab.exec(host, ["sh", "-c", docker_run_command(words, Folders(), image, variables)])
    wait_until_active(cluster, host)


def wait_until_active(cluster: Cluster, host: str) -> None:
    """Wait for the node in a host's container; the error has the container's log."""
    try:
        eventually(lambda: cluster.is_active(host), f"{host} is active")
    except NotSoError as error:
        raise NotSoError(f"{error}\n{log_of(cluster.lab, host)}") from None


def log_of(lab: Lab, host: str) -> str:
    """Return what the node's container has printed."""
    return lab.exec(host, ["sh", "-c", "docker logs corral 2>&1"]).stdout


def corral(lab: Lab, host: str, *words: str) -> str:
    """Run the command line in the node's container; return its standard output."""
    return lab.exec(host, ["docker", "exec", "corral", "corral", *words], timeout=150).stdout
