"""A short day with Corral as users install it, outside the checkout, with warnings as errors.

The archive has the libraries of the lock file; pip takes those that users get today. `git` installs the last commit.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from scripts.lightlib.cluster import ROOT, LightCluster, LightNode, eventually

pytestmark = pytest.mark.tier(4)

STRICT = {**os.environ, "PYTHONWARNINGS": "error"}
COMPOSE = """
services:
  web:
    image: nginx:{tag}
    command: sh -c 'echo hello; sleep 1d'
    scale: 2
"""


def run(*argv: str | Path) -> str:
    done = subprocess.run(argv, capture_output=True, text=True, timeout=280, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(params=["archive", "wheel", "git"])
def program(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """The command `corral` of such an installation."""
    source = f"git+{ROOT.as_uri()}"
    if request.param != "git":
        source = run(ROOT / "scripts/build", request.param, "--into", tmp_path).strip()
    if request.param == "archive":
        shutil.unpack_archive(source, tmp_path / "any path")
        return tmp_path / "any path/corral/bin/corral"
    run(sys.executable, "-m", "venv", tmp_path / "venv")
    run(tmp_path / "venv/bin/pip", "install", "--quiet", "--no-cache-dir", source)
    return tmp_path / "venv/bin/corral"


def launch(light: LightCluster, node: LightNode, *argv: str | Path) -> None:
    node.logs.append(node.folder / f"log{len(node.logs)}")
    with node.logs[-1].open("wb") as log:
        node.process = subprocess.Popen(argv, cwd=node.folder, stdout=log, stderr=log, env=STRICT)
    light.wait_active(node)


def test_short_day(program: Path, light: LightCluster) -> None:
    first, second = light.host(), light.host()

    def corral(node: LightNode, *words: str) -> str:
        argv = [str(program), *words, "--socket", str(node.run / "api.sock")]
        variables = {**STRICT, "HOME": str(node.folder)}
        done = subprocess.run(argv, cwd=first.folder, env=variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        assert "Warning" not in done.stderr
        return done.stdout

    launch(light, first, program, "start", *first.flags(), "--access-control", "none")
    token = corral(first, "token", "create", "-q").strip()
    launch(light, second, program, "join", first.url, "--token", token, *second.flags())
    for tag, flags in (("1.8", ()), ("1.9", ("--upgrade", "--confirm-upgrade"))):
        (first.folder / "docker-compose.yml").write_text(COMPOSE.format(tag=tag))
        corral(second, "compose", "-p", "shop", "up", "-d", *flags)
    assert "nginx:1.9" in corral(first, "service", "ls")
    assert "hello" in corral(second, "logs", "shop_web_1")
    lookup = ("dns", "lookup", "tasks.web.shop", "--from", "shop_web_1")
    eventually(lambda: "10.42." in corral(second, *lookup), "it resolves")
    assert "peer port" in corral(second, "doctor")
    assert second.ask("GET", "/v1/schemas").status == 200
    page = httpx.get(second.url, headers={"Accept": "text/html", "User-Agent": "Mozilla/5.0"}, trust_env=False)
    (script,) = re.findall(r'src="(/\S+\.js)"', page.text)
    assert httpx.get(second.url + script, trust_env=False).status_code == 200

    assert light.stop(second) == 0
    launch(light, second, program, "start", *second.place_flags())
    assert "shop_web_2" in corral(second, "container", "ls")
    corral(second, "leave", "--yes")
    assert light.stop(first) == 0
    for log in (*first.logs, *second.logs, first.data / "dns.log"):
        assert not re.search(r"Traceback|\w+Warning", log.read_text()), log.read_text()
