"""Questions are found in files that are no YAML yet, and answers are checked."""

import pytest

from node.compose.document import ComposeError
from node.compose.project import ComposeFiles
from node.compose.questions import MAX_QUESTIONS, AnswerError, Question, check_answers, read_questions


def questions(*settings: str) -> tuple[Question, ...]:
    listed = "".join(f"  - {{variable: V, label: Size, {each}}}\n" for each in settings)
    return read_questions(ComposeFiles("", f".catalog:\n  questions:\n{listed}"))


@pytest.mark.parametrize(
    "text",
    [
        "{{if x}}\n.catalog:\n# note\n\n  questions:\n  - variable: V\n    default: $a{{b}}\n{{end}}",
        "version: 2\r\ncatalog:\r\n\r\n  questions:\r\n  - variable: V\r\n    default: $a{{b}}\r\nservices: {}\r\n",
        "---\n  '.catalog':\n    questions: [{variable: V, default: '$a{{b}}'}]\n  web: {scale: 1}",
    ],
)
def test_questions_are_read_as_they_are_written(text: str) -> None:
    assert read_questions(ComposeFiles(text)) == (Question(variable="V", label="V", default="$a{{b}}"),)


def test_a_service_may_be_called_catalog() -> None:
    assert not read_questions(ComposeFiles("catalog:\n  image: a\n  questions: [{variable: V}]\n"))


@pytest.mark.parametrize(
    ("settings", "good", "bad", "message"),
    [
        ("required: true", "a", "", "this question needs an answer"),
        ("type: int, min: 2, max: 4", "4", "5", "expected at most 4"),
        ("type: int, default: auto", "auto", "1.5", "expected a whole number"),
        ("type: float, min: 1", "1.5", ".5", "expected at least 1"),
        ("type: boolean, required: true", "false", "yes", "expected true or false"),
        ("type: enum, options: [a, 1]", "1", "b", "expected one of a, 1"),
        ("type: service", "shop/db", "a/b/c", "expected SERVICE or STACK/SERVICE"),
        ("type: domain", "a.example.com", "http://a", "expected a domain such as app.example.com"),
        ("type: password, min_length: 4", "abcd", "abc", "expected at least 4 characters"),
        ("valid_chars: '^a-c]z-a'", "b^]-", "d", "expected only the characters ^a-c]z-a"),
        ("invalid_chars: ' '", "ab", "a b", "expected none of the characters  "),
    ],
)
def test_an_answer_must_fit_its_question(settings: str, good: str, bad: str, message: str) -> None:
    check_answers(questions(settings), {"V": good})
    with pytest.raises(AnswerError) as caught:
        check_answers(questions(settings), {"V": bad})
    assert str(caught.value) == f"V (Size): {message}"


def test_the_number_of_questions_is_bounded() -> None:
    with pytest.raises(ComposeError, match="at most 500 questions"):
        questions(*["type: int"] * (MAX_QUESTIONS + 1))
