"""`node compose up` in a folder that was renamed asks before it deploys a second stack without the data."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from node.cli.client import Client
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose as compose, lines, write
from tests.node.cli.test_compose_folder import hosts_write_secrets as hosts_write_secrets, put

FILE = """
services:
  web: {build: ., volumes: ['./site:/site:ro', './conf:/conf:ro']}
  db: {image: 'db:1', volumes: ['./site/data:/data']}
  debug: {image: a, profiles: [debug]}
"""


@pytest.fixture
def moved(compose: Compose) -> Compose:
    """Types commands in the folder store, which was called shop when FILE was deployed from it."""
    write(FILE)
    put({"Dockerfile": "FROM a", "site/a": "1", "conf/a": "1"})
    lines(compose("--profile debug up -d"))
    os.chdir(Path.cwd().rename("../store").resolve())
    return compose


def stacks(served: Served) -> list[str]:
    return [row.name for row in served.replica.state.stacks.values()]


@pytest.mark.parametrize("line", ["up -d", "up -d --yes", "create"])
def test_without_a_terminal_both_ways_are_named(moved: Compose, served: Served, line: str) -> None:
    write(FILE.replace("db:1", "db:2"))
    refused = moved(line)
    assert (refused.code, stacks(served)) == (1, ["shop"])
    assert all(each in refused.err for each in ("stack rename shop store`", "`-p shop`", "`-p store`"))


def test_plan_only_warns(moved: Compose) -> None:
    assert "the new stack store equals shop" in str(lines(moved("up --plan")))


@pytest.mark.parametrize(
    ("line", "file"),
    [
        ("-p store up -d", FILE),
        ("up -d", f"name: store{FILE}"),
        ("up -d", FILE.replace("db:1", "other")),
        ("up -d", FILE.replace(":/data", ":/other")),
        ("up -d", FILE.replace("  db:", "  other:")),
    ],
)
def test_chosen_name_or_another_project_is_a_new_stack(moved: Compose, served: Served, line: str, file: str) -> None:
    write(file)
    lines(moved(line))
    assert stacks(served) == ["shop", "store"]


def test_stack_without_data_is_copied_unasked(compose: Compose, served: Served) -> None:
    lines(compose("up -d"))
    os.chdir(Path.cwd().rename("../store").resolve())
    lines(compose("up -d"))
    assert stacks(served) == ["shop", "store"]


def test_answer_copy_deploys_a_second_stack(moved: Compose, served: Served, answer: Callable[[str], None]) -> None:
    answer("copy")
    lines(moved("up -d --yes"))
    assert stacks(served) == ["shop", "store"]


def test_answer_rename_renames_the_stack_first(
    moved: Compose, served: Served, answer: Callable[[str], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    sent, send = [], Client.put

    def note(client: Client, path: str, body: dict[str, Any]) -> dict[str, Any]:
        sent.append((path.rpartition("/")[2], body))
        return send(client, path, body)

    monkeypatch.setattr(Client, "put", note)
    answer("rename")
    moved("up -d")
    assert (sent[0], len(stacks(served))) == (("1e1", {"name": "store"}), 1)


def test_stack_is_renamed(typed: Typed, served: Served) -> None:
    typed("stack", "create", "shop")
    assert (typed("stack", "rename", "shop", "store").out, stacks(served)) == ("renamed shop to store\n", ["store"])
