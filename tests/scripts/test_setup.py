"""The files that every script sources to set the checkout up."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.tier(2)

SCRIPTS = Path(__file__).resolve().parents[2] / "scripts"
PACKAGE = '{"name": "pages", "lockfileVersion": 3, "packages": {"": {"name": "pages"}}}'
BUILD = """
const { appendFileSync, mkdirSync, writeFileSync } = require("node:fs");
appendFileSync("builds", "built\\n");
mkdirSync("node/web/dist");
writeFileSync("node/web/dist/index.html", "");
"""


def test_scripts_that_start_together_build_the_pages_once(tmp_path: Path) -> None:
    web = tmp_path / "node" / "web"
    (web / "src").mkdir(parents=True)
    for name, text in {"package.json": PACKAGE, "package-lock.json": PACKAGE, "tsconfig.json": "{}"}.items():
        (web / name).write_text(text)
    (web / "build.js").write_text(BUILD)
    (web / "node_modules").mkdir()
    shutil.copy(SCRIPTS / "_web", tmp_path)
    env = {**os.environ, "VENV": sys.prefix, "npm_config_offline": "true"}

    started = [subprocess.Popen(["bash", "-euc", ". ./_web"], cwd=tmp_path, env=env) for _ in range(2)]

    assert [script.wait(120) for script in started] == [0, 0]
    assert (tmp_path / "builds").read_text() == "built\n"
