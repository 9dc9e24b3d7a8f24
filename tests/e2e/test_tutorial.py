"""The commands of docs/getting-started.md work on new hosts, and print what the page shows."""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.labs import own_lab

pytestmark = pytest.mark.tier(4)

DOCS = Path(__file__).parents[2] / "docs"
JOIN = re.compile(r"join \S+ --token \S+")


class Step(NamedTuple):
    host: str
    command: str
    output: list[str]
    """Lines that the output must have."""


def steps() -> Iterator[Step]:
    for block in re.findall(r"```console\n(.*?)```", (DOCS / "getting-started.md").read_text(), re.DOTALL):
        for host, command, output in re.findall(r"^(h\d)# (.*)\n((?:(?!h\d# ).*\n)*)", block, re.MULTILINE):
            yield Step(host, command, output.splitlines())


def test_tutorial_works_as_written() -> None:
    with own_lab("tutorial", 3) as lab:
        for image in ("postgres", "python"):
            lab.load(image)
        clone = lab.layout.folder / "clone"
        shutil.copytree(DOCS / "examples/shop", clone / "docs/examples/shop")
        shell_state = {host: f"cd {clone}\n" for host in ("h1", "h2", "h3")}
        join = ""
        for host, command, expected in steps():
            if command == "scripts/install":  # Lab hosts have Corral already.
                continue
            if command.startswith(("cd ", "shop()")):
                shell_state[host] += f"{command}\n"
                continue
            typed = JOIN.sub(join, command)
            ran = lab.exec(host, ["sh", "-ec", shell_state[host] + typed], check=False, timeout=400)
            print(f"{host}# {command}\n{ran.stderr}{ran.stdout}")
            assert ran.returncode == (4 if command.endswith("# exits with 4") else 0)
            assert set(expected) <= set(ran.stdout.splitlines())
            if found := JOIN.search(ran.stdout):
                join = found[0]
