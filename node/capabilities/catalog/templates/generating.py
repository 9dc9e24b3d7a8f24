"""Generates answers, such as passwords, to questions with `generate: KIND[:ARGUMENT]`. Pure.

See docs/reference/templates.md.

A *question* is a variable of an application template, which the user fills in at launch.
"""

import base64
import hmac
import json
import string
import uuid
from collections.abc import Iterable, Mapping
from random import Random
from typing import Protocol

from node.capabilities.catalog.templates.template import TemplateError
from node.compose.project import stack_name
from node.plan.proposed_domains import PRIVATE_SUFFIX

MAX_LENGTH = 2048
"""The largest length that a question may request, as in `password:64`."""
TOKEN_LIFETIME = 10 * 365 * 86_400
"""Seconds for which a generated JWT is valid."""
LENGTHS = {"password": 32, "hex": 32, "base64": 32}
"""The default length for each KIND whose ARGUMENT is a length."""


class GeneratedQuestion(Protocol):
    """The fields of a catalog question that are needed to generate its answer."""

    @property
    def variable(self) -> str: ...
    @property
    def default(self) -> str | None: ...
    @property
    def generate(self) -> str:
        """`KIND[:ARGUMENT]`, such as `password:32`; empty if the answer is not generated."""


def generated_defaults(
    questions: Iterable[GeneratedQuestion], stack: str, now: float, rng: Random, suffix: str = PRIVATE_SUFFIX
) -> dict[str, str]:
    """Return a new answer, by variable name, for each question with `generate`. Raises TemplateError.

    Generated domains begin with `stack`, the new stack's name, and end with `suffix`. `now` is in seconds since 1970.
    Outside of tests `rng` must be a SystemRandom.
    """
    # Tokens come last: they are signed with other answers.
    ordered = sorted(questions, key=lambda each: each.generate.startswith("jwt"))
    answers = {each.variable: each.default or "" for each in ordered}
    for each in ordered:
        kind, _, argument = each.generate.partition(":")
        try:
            if kind == "jwt":
                answers[each.variable] = _token(argument, answers, int(now), rng)
            elif kind == "domain":
                label = stack_name(stack)[:50].rstrip("-") or "app"
                answers[each.variable] = f"{label}-{rng.randbytes(3).hex()}.{suffix}"
            elif kind:
                answers[each.variable] = _value(kind, argument, now, rng)
        except (ValueError, RecursionError) as error:
            raise TemplateError(f"question {each.variable[:80]}: generate: {error}") from None
    return {each.variable: answers[each.variable] for each in ordered if each.generate}


def signing_variable(question: GeneratedQuestion) -> str:
    """For a question with `generate: jwt:VARIABLE`, return VARIABLE, whose value is the signing key; else ""."""
    return question.generate.split(":")[1] if question.generate.startswith("jwt:") else ""


def _value(kind: str, argument: str, now: float, rng: Random) -> str:
    if kind in LENGTHS:
        return _random_text(kind, argument or str(LENGTHS[kind]), rng)
    word = rng.randbytes(3).hex()
    values = {
        "email": f"admin-{word}@example.com",
        "milliseconds": str(int(now * 1000)),
        "port": str(rng.randrange(20_000, 30_000)),
        "seconds": str(int(now)),
        "username": f"user{word}",
        "uuid": str(uuid.UUID(bytes=rng.randbytes(16), version=4)),
    }
    if kind not in values:
        known = sorted([*LENGTHS, *values, "domain", "jwt"])
        raise ValueError(f"expected one of {', '.join(known)}, got {kind[:40]!r}")
    return values[kind]


def _random_text(kind: str, argument: str, rng: Random) -> str:
    if not argument.isdecimal() or not 1 <= (length := int(argument[:9])) <= MAX_LENGTH:
        raise ValueError(f"expected a length from 1 to {MAX_LENGTH}, got {argument[:40]!r}")
    if kind == "base64":
        return base64.b64encode(rng.randbytes(length)).decode()
    if kind == "hex":
        return rng.randbytes(length).hex()[:length]
    # Letters and digits are safe in URLs and shells; with a letter first, no program takes it for a number.
    rest = string.ascii_lowercase + string.digits
    return rng.choice(string.ascii_lowercase) + "".join(rng.choices(rest, k=length - 1))


def _token(argument: str, answers: Mapping[str, str], now: int, rng: Random) -> str:
    """Return a JSON Web Token (HS256) for `[VARIABLE[:CLAIMS]]`; the answer to that question signs it."""
    name, _, text = argument.partition(":")
    claims = json.loads(text or "{}")
    if not isinstance(claims, dict) or (name and name not in answers):
        raise ValueError("expected jwt:VARIABLE:CLAIMS, with the variable of a question and a JSON object")
    parts = ({"alg": "HS256", "typ": "JWT"}, {"iat": now, "exp": now + TOKEN_LIFETIME, **claims})
    signed = b".".join(_unpadded(json.dumps(each, separators=(",", ":")).encode()) for each in parts)
    key = answers[name].encode() if name else rng.randbytes(32)
    return (signed + b"." + _unpadded(hmac.digest(key, signed, "sha256"))).decode()


def _unpadded(content: bytes) -> bytes:
    return base64.urlsafe_b64encode(content).rstrip(b"=")
