"""The client's commands work without what only Unix has. This imitates Windows; it is no substitute for a run there."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from node.cli.root import ENTRIES, HOST_ONLY
from scripts.lightlib.cluster import LightCluster

pytestmark = pytest.mark.tier(4)

WITHOUT_UNIX = """
import os, signal, socket, sys
# These choose their code by the system when they are imported.
import getpass, shutil, ssl, subprocess, tarfile, tempfile, urllib.request, uuid, zoneinfo, click
sys.modules.update(dict.fromkeys("fcntl grp pty pwd resource termios tty".split()))
missing = {
    signal: "SIGALRM SIGCHLD SIGHUP SIGKILL SIGPIPE SIGQUIT SIGUSR1 SIGWINCH alarm pthread_sigmask setitimer",
    os: "O_CLOEXEC O_DIRECTORY O_NOFOLLOW O_NONBLOCK O_PATH chown fork getegid geteuid getgid getuid killpg uname",
    socket: "AF_UNIX",
}
for module, names in missing.items():
    for name in names.split():
        delattr(module, name)
import node.cli.platforms
node.cli.platforms.sys = type("Windows", (), {"platform": "win32"})
"""


def run(folder: Path, code: str, *words: str) -> subprocess.CompletedProcess[str]:
    argv = [sys.executable, "-c", WITHOUT_UNIX + code, *words]
    variables = {"PATH": os.defpath, "HOME": str(folder)}
    return subprocess.run(argv, cwd=folder, env=variables, capture_output=True, text=True, check=False, timeout=60)


def test_every_command_for_clients_can_be_imported(tmp_path: Path) -> None:
    modules = [entry.module for name, entry in ENTRIES.items() if name not in HOST_ONLY]
    assert not run(tmp_path, f"import {', '.join(modules)}").stderr


def test_project_is_deployed_and_commands_for_hosts_are_refused(cluster: LightCluster, tmp_path: Path) -> None:
    def node(*words: str) -> subprocess.CompletedProcess[str]:
        return run(tmp_path, "node.cli.main()", *words)

    assert node("--version").stdout.startswith("Corral ")
    assert "login URL" in node("service", "ls").stderr
    assert "is for hosts" in node("start").stderr
    assert "in WSL" in node("docker", "h1").stderr
    made = cluster.nodes[0].ask("POST", "/v1/apikeys", {"name": "laptop"}).body
    key = ("--access-key", made["publicValue"], "--secret-key", made["secretValue"])
    (tmp_path / "site.conf").write_text("a")
    (tmp_path / "compose.yaml").write_text("services: {web: {image: nginx, volumes: ['./site.conf:/site.conf:ro']}}")
    deployed = node("compose", "-p", "shop", "up", "-d", "--steady", "0", "--url", cluster.nodes[0].url, *key)
    assert deployed.returncode == 0, deployed.stderr
