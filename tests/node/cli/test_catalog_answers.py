"""The answers that `node catalog install` takes from its options."""

from pathlib import Path

import click
import pytest

from node.cli.catalog.asking import complete_answers, given_answers
from node.cli.errors import CliError
from node.compose.questions import Question

VERSION = {
    "questions": [
        {"variable": "A", "type": "int"},
        {"variable": "B", "type": "int"},
        {"variable": "D", "type": "domain"},
    ],
    "files": {},
}


@pytest.mark.parametrize("text", ["# ours\nA=1\nB=2\n", '{"A": 1,\n "B": "2"}'])
def test_options_count_more_than_the_file(tmp_path: Path, text: str) -> None:
    (file := tmp_path / "answers").write_text(text)
    assert given_answers(VERSION, file, ["B=3"], ["example.com"]) == {"A": "1", "B": "3", "D": "example.com"}


def test_domain_without_a_question_is_refused() -> None:
    with pytest.raises(click.UsageError, match="asks for 1 domain"):
        given_answers(VERSION, None, [], ["a.example.com", "b.example.com"])


def test_generated_token_is_not_used_with_another_key() -> None:
    questions = [Question(variable="KEY", default="k"), Question(variable="TOKEN", default="t", generate="jwt:KEY")]
    assert complete_answers(questions, {}, yes=True) == {"KEY": "k", "TOKEN": "t"}
    assert complete_answers(questions, {"KEY": "a", "TOKEN": "b"}, yes=True) == {"KEY": "a", "TOKEN": "b"}
    with pytest.raises(CliError, match="signed with"):
        complete_answers(questions, {"KEY": "mine"}, yes=True)
