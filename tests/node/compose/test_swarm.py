"""What `docker stack deploy` gets to see of a stranger's file."""

from typing import Any

import pytest
import yaml

from node.compose.document import ComposeError
from node.compose.questions import AnswerError
from node.compose.swarm import EXTERNAL_ID, MAX_FILES, prepare_stack
from node.compose.variables import expand

MAIN = "docker-compose.yml"


def seen(text: str, files: dict[str, str] | None = None, external_id: str = "", **answers: str) -> Any:
    """Return the file with its variables and files put in."""
    made = prepare_stack("shop", {MAIN: text, **(files or {})}, answers, external_id)
    assert all(name[0] == "V" and name[1:].isdigit() for name in made.variables)

    def filled(value: Any) -> Any:
        if isinstance(value, dict):
            return {key: filled(each) for key, each in value.items()}
        if isinstance(value, list):
            return list(map(filled, value))
        return made.files.get(value) or expand(value, made.variables, pytest.fail) if isinstance(value, str) else value

    return filled(yaml.safe_load(made.files[MAIN]))


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("a: {image: a, env_file: /etc/shadow}", "not among the files"),
        ("a: {image: a, env_file: [$WHERE]}", "not among the files"),
        ("a: {image: a, env_file: [{path: /etc/shadow}]}", "expected text"),
        ("x-a: &a {env_file: ../../etc/shadow}\nservices: {a: {<<: *a}}", "not among the files"),
        ("services: {a: {'<<': {env_file: /etc/shadow}}}", "<< is not supported"),
        ("services: {a: {}}\nsecrets: {s: {file: /etc/shadow}}", "not among the files"),
        ("services: {a: {}}\nconfigs: {s: {file: config.json}}", "not among the files"),
        ("services: {a: {}}\nsecrets: {s: {environment: PATH}}", "PATH is not set"),
        ("services: {a: {extends: {file: /a.yml, service: a}}}", "extends is not supported"),
        ("include: [/a.yml]\nservices: {a: {}}", "include is not supported"),
        ("a: {image: a, volumes: ['./data:/data']}", "has no folder"),
        ("a: {image: a, volumes: [{type: bind, source: ~/a, target: /a}]}", "has no folder"),
        ("services: {a: {}}\n---\nservices: {b: {}}", "one YAML document"),
        ("", "a file of this name"),
        ("version: '3'", "at least one service"),
        (f"a: {{image: a, env_file: [{'docker-compose.yml, ' * (MAX_FILES + 1)}]}}", f"at most {MAX_FILES} files"),
    ],
)
def test_a_file_that_reaches_for_the_host_is_refused(text: str, words: str) -> None:
    with pytest.raises(ComposeError, match=words):
        seen(text, WHERE="/etc/shadow")


def test_files_that_were_sent_and_answers_serve_as_files() -> None:
    text = "services: {a: {env_file: ./a.env}}\nsecrets: {s: {environment: WORD}}\nconfigs: {c: {content: 'is $WORD'}}"
    found = seen(text, {"a.env": "A=1"}, WORD="open")
    assert found["services"]["a"]["env_file"] == ["A=1"]
    assert (found["secrets"], found["configs"]) == ({"s": {"file": "open"}}, {"c": {"file": "is open"}})


def test_answers_are_no_variables_of_dockers_program_and_are_replaced_once() -> None:
    text = "a: {image: 'a:${TAG:-1}', command: $$A $LD_PRELOAD, environment: [LD_PRELOAD, HOME, B=$B]}"
    assert seen(text, LD_PRELOAD="$B", B="2")["services"]["a"] == {
        "image": "a:1",
        "command": "$A $B",
        "environment": {"LD_PRELOAD": "$B", "HOME": None, "B": "2"},
    }


@pytest.mark.parametrize(("given", "version"), [("", "3.8"), ("version: '2'", "3.8"), ("version: 3.10", "3.10")])
def test_old_versions_are_lifted_and_scalars_keep_their_types(given: str, version: str) -> None:
    found = seen(
        f"{given}\nservices: {{a: {{tty: true, user: '7', configs: [{{mode: 0440}}], deploy: {{replicas: 2}}}}}}"
    )
    service = {"tty": True, "user": "7", "configs": [{"mode": 0o440}], "deploy": {"replicas": 2}}
    assert found == {"version": version, "services": {"a": service}}


def test_services_carry_the_template_beside_their_own_labels() -> None:
    services = seen("a: {image: a, deploy: {labels: [b=c]}}\nd: {image: d}", external_id="$it")["services"]
    assert [each["deploy"]["labels"] for each in services.values()] == [
        {"b": "c", EXTERNAL_ID: "$it"},
        {EXTERNAL_ID: "$it"},
    ]


def test_questions_give_defaults_and_check_answers() -> None:
    files = {"rancher-compose.yml": ".catalog: {questions: [{variable: TAG, type: int, default: 7}]}"}
    assert seen("a: {image: 'a:$TAG'}", files)["services"]["a"]["image"] == "a:7"
    with pytest.raises(AnswerError):
        seen("a: {image: 'a:$TAG'}", files, TAG="x")
