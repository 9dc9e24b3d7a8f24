"""Step 12 of the walk-through: `node compose` with the files of the first day, and the lines that it must print."""

import re
import shlex
from pathlib import Path

from scripts.demolib.acts import MEMCACHED, container, place_of
from scripts.demolib.stage import Stage

FILES = Path(__file__).parent / "files"
STACK, SERVICE = "memcached-app-stack", "memcached-service"


def compose(stage: Stage, stack: str, file: str, words: str) -> list[str]:
    """Run a command with a key against h2, as from a laptop; return its lines without their seconds.

    Lines of progress, which depend on the machine's speed, are left out.
    """
    access, _, secret = stage.notes["dev key"].partition(":")
    reach = f"--url {stage.world.url('h2')} --access-key {access} --secret-key {secret}"
    said = stage.run("h1", f"node compose {reach} -p {stack} -f {shlex.quote(str(FILES / file))} {words} 2>&1")
    lines = (line for line in said.splitlines() if "containers run" not in line and not line.startswith(" Service "))
    return [re.sub(r"\[\d{4}\]", "", line) for line in lines]


def expect_up(stage: Stage, lines: list[str], stack: str, service: str, *between: str) -> None:
    """Check the lines of `up` for one service."""
    before = (f"Project [{stack}]: Starting project", f"[0/1] [{service}]: Starting")
    after = (f"[1/1] [{service}]: Started", f"Project [{stack}]: Project started")
    stage.expect(
        "it prints the lines of rancher-compose", lines == [f"INFO {each}" for each in before + between + after]
    )


def up_changes_nothing(stage: Stage) -> None:
    """The service runs already."""
    before = container(stage, MEMCACHED)["id"]
    stage.run("h1", f"cat {shlex.quote(str(FILES / 'memcached.yml'))}")
    expect_up(stage, compose(stage, STACK, "memcached.yml", "up -d"), STACK, SERVICE)
    lines = compose(stage, STACK, "memcached.yml", "--verbose up -d")
    stage.expect("--verbose adds what it has found", f"DEBU Found service {SERVICE}" in lines)
    stage.expect("the container is the same", container(stage, MEMCACHED)["id"] == before)


def scale_memcached(stage: Stage) -> None:
    """One more."""
    lines = compose(stage, STACK, "memcached.yml", f"scale {SERVICE}=2")
    stage.expect("it says so", lines == [f"INFO Setting scale {SERVICE}=2..."])
    hosts = {place_of(stage, f"{STACK}_{SERVICE}_{number}") for number in (1, 2)}
    stage.expect("the two containers are on different hosts", hosts == {"h1", "h2"})
