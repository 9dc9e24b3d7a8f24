"""`--detach` without systemd, and what a daemon tells its service manager."""

import os
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from scripts.lightlib.cluster import PATIENCE, LightCluster, LightNode, eventually, run_node


def leave(node: LightNode) -> None:
    words = ("--socket", str(node.run / "api.sock"), "--data-dir", str(node.data), "--engine", "memory")
    run_node("leave", "--force", "--yes", *words)


def test_detached_nodes_are_active_when_the_command_returns_and_log_no_secret(tmp_path: Path) -> None:
    light = LightCluster(tmp_path)
    first, second = light.host(), light.host()
    try:
        started = run_node("start", "--detach", *first.flags())
        assert started.code == 0, started.err
        assert "NOT survive a reboot" in started.err
        secret, token = (re.findall(each, started.out)[0] for each in (r"Secret key +(\S+)", r"corral1_\S+"))
        joined = run_node("join", first.url, "--token", token, "-d", *second.flags())
        assert (joined.code, "h2 has joined" in joined.out) == (0, True), joined.err
        hosts = run_node("host", "ls", "--format", "{{.state}}", "--socket", str(second.run / "api.sock"))
        assert hosts.out.split() == ["active", "active"]
        pid = int(re.findall(r"`kill (\d+)`", joined.err)[0])
        assert os.getsid(pid) == pid, "the end of the terminal does not reach it"
        log = (first.data / "daemon.log").read_text()
        assert ("serves the API" in log, secret in log, token in log) == (True, False, False)
    finally:
        leave(second)
        leave(first)


def test_daemon_that_ends_is_an_error_with_its_log(tmp_path: Path) -> None:
    with LightCluster(tmp_path) as light:
        node = light.found()
        light.stop(node)
        with socket.create_server((node.address, node.api_port)):
            ran = run_node("start", "--detach", *node.place_flags())
    assert ran.code == 1
    assert re.search(rf"node has ended\n  log:\n(.*\n)*    cannot run: .*{node.api_port}", ran.err), ran.err


@pytest.mark.tier(4)
def test_watchdog_is_fed_while_the_node_waits_for_a_leader(tmp_path: Path) -> None:
    with LightCluster(tmp_path) as light, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        first = light.found()
        second = light.join()
        light.stop(second)
        light.stop(first)
        manager.bind(f"\0{tmp_path}")
        manager.settimeout(PATIENCE)
        variables = {**os.environ, "NOTIFY_SOCKET": f"@{tmp_path}", "WATCHDOG_USEC": "1000000"}
        with subprocess.Popen([sys.executable, "-m", "node", "start", *second.place_flags()], env=variables) as daemon:
            try:
                early = [manager.recv(200) for _ in range(20)]
                assert early.count(b"WATCHDOG=1") >= 18
                assert b"STATUS=this host is active" not in early
                light.start(first)
                eventually(lambda: manager.recv(200) == b"STATUS=this host is active", "it is active", step=0)
            finally:
                daemon.send_signal(signal.SIGTERM)
