"""The answers that are made up for questions with `generate`."""

import base64
import hmac
import json
import re
from random import Random
from typing import NamedTuple

import pytest

from node.capabilities.catalog.templates.generating import generated_defaults
from node.capabilities.catalog.templates.template import TemplateError

NOW = 1_800_000_000.5


class Asked(NamedTuple):
    variable: str
    generate: str = ""
    default: str = ""


def generate(*questions: Asked, seed: int = 1, stack: str = "My Wiki") -> dict[str, str]:
    return generated_defaults(questions, stack, NOW, Random(seed))


@pytest.mark.parametrize(
    ("kind", "pattern"),
    [
        ("password", "[a-z][a-z0-9]{31}"),
        ("password:12", "[a-z][a-z0-9]{11}"),
        ("hex:7", "[0-9a-f]{7}"),
        ("base64:32", "[A-Za-z0-9+/]{43}="),
        ("uuid", "[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f-]{21}"),
        ("domain", r"my-wiki-[0-9a-f]{6}\.internal"),
        ("email", r"admin-[0-9a-f]{6}@example\.com"),
        ("username", "user[0-9a-f]{6}"),
        ("port", "2[0-9]{4}"),
        ("jwt", r"[\w-]+\.[\w-]+\.[\w-]{43}"),
    ],
)
def test_each_answer_has_its_form_and_is_new(kind: str, pattern: str) -> None:
    answers = generate(Asked("A", kind), Asked("B", kind), Asked("PLAIN", default="x"))
    assert answers.keys() == {"A", "B"}
    assert re.fullmatch(pattern, answers["A"])
    assert len({answers["A"], answers["B"], generate(Asked("A", kind), seed=2)["A"]}) == 3


def test_times_are_those_of_the_moment() -> None:
    assert generate(Asked("S", "seconds"), Asked("MS", "milliseconds")) == {"S": "1800000000", "MS": "1800000000500"}


@pytest.mark.parametrize("stack", ["", "_", "x" * 49 + "-" + "y" * 100])
def test_a_domain_is_valid_for_any_name(stack: str) -> None:
    assert re.fullmatch(r"[a-z][a-z0-9-]{1,62}\.internal", generate(Asked("D", "domain"), stack=stack)["D"])


def test_a_token_is_signed_with_the_answer_to_a_later_question() -> None:
    answers = generate(Asked("TOKEN", 'jwt:KEY:{"role": "reader"}'), Asked("KEY", "password"))
    signed, _, signature = answers["TOKEN"].rpartition(".")
    assert base64.urlsafe_b64decode(signature + "=") == hmac.digest(answers["KEY"].encode(), signed.encode(), "sha256")
    claims = json.loads(base64.urlsafe_b64decode(signed.split(".")[1] + "=="))
    assert claims["role"] == "reader"
    assert claims["iat"] <= NOW < claims["exp"]


@pytest.mark.parametrize("kind", ["pasword", "password:0", "hex:2049", "base64:x", "jwt:NONE", "jwt:A:[1]", "jwt:A:{"])
def test_a_mistake_names_its_question(kind: str) -> None:
    with pytest.raises(TemplateError, match="question A: generate: "):
        generate(Asked("A", kind))
