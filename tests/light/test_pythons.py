"""The wheel on the Pythons that hosts have, with warnings as errors.

The other tests run on the version in .python-version.  These take the libraries of the lock file, or those that
users get today.
"""

import os
import re
import subprocess
from pathlib import Path

import pytest

from scripts.lightlib.cluster import ROOT, LightCluster, LightNode, eventually

pytestmark = pytest.mark.tier(4)

PYTHONS = ("3.11-locked", "3.11-latest", "3.13-latest", "3.15-latest")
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


@pytest.fixture(params=PYTHONS)
def program(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """`corral` in a virtual environment of that Python, built as scripts/install does."""
    version, libraries = request.param.split("-")
    base, venv, constraints = tmp_path / "python", tmp_path / "venv", tmp_path / "constraints"
    run(ROOT / "scripts/conda", base, f"python={version}")
    pins = re.findall(r"^\S+==\S+", (ROOT / "scripts/requirements.lock").read_text(), re.MULTILINE)
    constraints.write_text("\n".join(pins if libraries == "locked" else ()))
    wheel = run(ROOT / "scripts/build", "wheel", "--python", base / "bin/python", tmp_path).strip()
    run(base / "bin/python", "-m", "venv", venv)
    run(venv / "bin/pip", "install", "--quiet", "--constraint", constraints, wheel)
    assert run(venv / "bin/python", "--version").startswith(f"Python {version}.")
    return venv / "bin/corral"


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

    assert light.stop(second) == 0
    launch(light, second, program, "start", *second.place_flags())
    assert "shop_web_2" in corral(second, "container", "ls")
    corral(second, "leave", "--yes")
    assert light.stop(first) == 0
    for log in (*first.logs, *second.logs, first.data / "dns.log"):
        assert not re.search(r"Traceback|\w+Warning", log.read_text()), log.read_text()
