"""What a state remembers of a change that was refused is small, whatever the change quotes."""

import ast
import re
from pathlib import Path
from random import Random
from typing import Any, get_args

import msgspec
import pytest

from node.commands import CreateApiKey, CreatePassword, Proposal, SingleCommand
from node.model import ADMIN_ACCOUNT_ID, MAX_MESSAGE, Done, Refused, RefusedError
from node.plan.leader.quotas.limits import RESULT_BYTES
from node.state.apply import apply, apply_proposal
from node.state.recent import join_results
from protocol.messages import MAX_PROPOSAL
from tests.fakes.states import found, grown, with_service, with_stack
from tests.sim.limits_scene import Fool

LONG = "\N{EXTRATERRESTRIAL ALIEN}" * 5000


class Talker(Fool):
    """Writes far too much into any field that takes it."""

    def value(self, kind: type[Any], field: Any) -> Any:
        return LONG if field.type is str and self.rng.random() < 0.3 else super().value(kind, field)


@pytest.mark.parametrize("kind", get_args(SingleCommand), ids=lambda kind: kind.__name__)
def test_result_of_a_command_with_long_texts_is_short(kind: type[SingleCommand]) -> None:
    state, rng = with_service(with_stack(grown(3))), Random(kind.__name__)
    for number in range(100):
        command = Talker(rng, state, 3).make(kind)
        proposal = Proposal(id=f"{number:0{MAX_PROPOSAL}}", at=number, command=command)
        after = apply_proposal(state, proposal).state
        assert after is not None
        state = after
    for remembered in join_results(state.recent).items():
        assert len(msgspec.msgpack.encode(remembered)) <= RESULT_BYTES


def test_refusal_that_quotes_a_long_text_still_says_what_to_do() -> None:
    command = CreateApiKey(uuid="k", environment_id=5, public=LONG, secret_hash=b"h")
    first = apply(found(), command, at=1)
    second = apply(first.state, command, at=2).result
    assert isinstance(second, Refused)
    assert second.message.startswith("access key")
    assert second.message.endswith("exists already: draw another")
    assert len(second.message) <= MAX_MESSAGE


def test_short_refusal_stays_as_it_is() -> None:
    text = "x" * MAX_MESSAGE
    assert RefusedError("Conflict", text).refused.message == text


@pytest.mark.parametrize("path", sorted(Path("node/state").rglob("*.py")), ids=lambda path: path.stem)
def test_no_result_depends_on_which_characters_an_interpreter_knows(path: Path) -> None:
    """Hosts may run several releases of Python: each has another Unicode, and `repr` escapes what it does not know."""
    assert re.findall(r"![rs]\}|\brepr\(|\.is(?:printable|alpha|alnum)\(|\\w", path.read_text()) == []
    assert re.findall(r"\.(?:lower|casefold)\b", path.read_text()) == [], "use node.model.casing"


@pytest.mark.parametrize(
    "path", sorted(Path("node/state").rglob("*.py")) + sorted(Path("node/model").glob("*.py")), ids=str
)
def test_character_classes_of_patterns_are_ascii(path: Path) -> None:
    """Without `re.ASCII`, they match the digits and letters of the interpreter's Unicode."""
    for statement in map(ast.unparse, ast.parse(path.read_text()).body):
        assert not re.search(r"\\[bdw]", statement, re.IGNORECASE) or "re.ASCII" in statement, statement


@pytest.mark.parametrize(
    ("login", "is_good"),
    [
        ("jürgen müller", True),
        ("李雷", True),
        ("a\u00a0b", False),
        ("a\u202eb", False),
        ("a\nb", False),
        ("a\U0001fae8", False),
    ],
)
def test_login_is_of_characters_that_every_interpreter_knows(login: str, is_good: bool) -> None:
    command = CreatePassword(uuid="p", account_id=ADMIN_ACCOUNT_ID, login=login, secret_hash="h")
    assert isinstance(apply(found(), command, at=1).result, Done) == is_good
