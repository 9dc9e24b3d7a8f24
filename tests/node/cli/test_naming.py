"""Beside Node.js the program is `corral`, and so is every command that it suggests."""

import re

import pytest

from node.cli.output import Column, render_table
from node.cli.root import ENTRIES
from node.config import replace_program_name
from tests.node.cli.conftest import Typed


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("see `node doctor`, then `node host rm h2`", "see `corral doctor`, then `corral host rm h2`"),
        ("`sudo node leave && node uninstall`", "`sudo corral leave && corral uninstall`"),
        ("`a` node runs | node stops `node server.js`", "`a` node runs | node stops `node server.js`"),
    ],
)
def test_only_quoted_commands_are_renamed(text: str, shown: str) -> None:
    assert replace_program_name(text, "corral") == shown


def test_help_errors_and_tables_have_the_typed_name(away: Typed, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", ["/usr/local/bin/corral"])
    said = "".join(away(name, "--help").out for name in ENTRIES) + away("status").err
    said += render_table([Column("TRY", lambda row: row["try"])], [{"try": "`node rebalance h2`"}])
    assert re.findall(r".*(?:`|^  )node [a-z].*", said, re.MULTILINE) == []
    assert "`corral rebalance h2`" in said
