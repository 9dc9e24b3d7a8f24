"""The settings change the whole process, so each test starts one."""

import platform
import subprocess
import sys

import pytest

pytestmark = pytest.mark.tier(2)

_START = "import node.daemon; node.daemon.reduce_footprint()"


def run_in_daemon(code: str) -> str:
    """Run code after the daemon's imports and settings, and return its standard error."""
    return subprocess.run([sys.executable, "-c", f"{_START}\n{code}"], check=True, capture_output=True).stderr.decode()


def test_daemon_loads_nothing_for_features_that_are_not_in_use() -> None:
    unused = {
        *("acme", "argon2", "dnslib", "httpx", "jwt", "ldap3", "libcloud", "prometheus_client", "wsproto", "yaml"),
        *("docker", "pyroute2"),  # A node with containers in memory needs neither.
        "node.capabilities.balancers.haproxy",
        "node.capabilities.domains.certificates",
    }
    assert run_in_daemon(f"import sys; sys.stderr.write(' '.join({unused} & sys.modules.keys()))") == ""


def test_docker_client_decodes_utf8_without_a_detector_or_a_warning() -> None:
    code = """
import io, sys, node.engine.dockerd, requests
assert not [name for name in sys.modules if name.startswith("charset_normalizer.")]
response = requests.Response()
response.raw = io.BytesIO("größer".encode())
assert response.text == "größer"
"""
    assert run_in_daemon(code) == ""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="arenas are glibc's")
def test_threads_share_one_heap() -> None:
    code = """
import ctypes, threading
thread = threading.Thread(target=bytearray, args=(10_000,))
thread.start()
thread.join()
ctypes.CDLL(None).malloc_stats()
"""
    assert run_in_daemon(code).count("Arena ") == 1
