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
