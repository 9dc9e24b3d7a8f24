"""The audit log keeps no secret of any type's requests and answers; what remains says what was done."""

import time
from typing import Any

import msgspec
import pytest
from hypothesis import given, strategies as st

from node.api.audit.redaction import ELLIPSIS, HIDDEN, _rule, is_sensitive_name, to_bounded_json, without_secrets
from node.api.definitions import BY_ID, DEFINITIONS
from node.api.definitions.definition import Field, define
from node.api.definitions.field_flags import CREATE

CANARY = "canary-7f3a"


def secret(name: str, spec: Field, depth: int = 0) -> Any:
    """Return a value with a secret, for fields in which users write secrets, else None."""
    inner = BY_ID.get(spec.type.removeprefix("array[").removesuffix("]"))
    if inner is not None:
        filled = {} if depth > 4 else filled_with_secrets(inner.id, depth + 1)
        return [filled] if spec.type.startswith("array[") else filled
    if spec.type.startswith("map[") or spec.type == "json":
        return {"PLAIN": CANARY, "password": CANARY}
    if spec.type == "array[string]":
        return [f"--password={CANARY}", CANARY] if spec.is_private else [f"https://user:{CANARY}@registry"]
    is_secret = spec.type == "password" or spec.is_once or spec.is_private or is_sensitive_name(name)
    return CANARY if is_secret else f"curl -H 'Authorization: Basic {CANARY}' https://me:{CANARY}@x?token={CANARY}"


def filled_with_secrets(type_id: str, depth: int = 0) -> dict[str, Any]:
    texts = ("string", "password", "json", "array[string]", "map[string]", "map[json]", "array[json]")
    fields = {name: spec for name, spec in BY_ID[type_id].fields.items() if name not in ("labels", "id")}
    return {
        name: secret(name, spec, depth)
        for name, spec in fields.items()
        if spec.type in texts or "Config" in spec.type or spec.type.removesuffix("]").removeprefix("array[") in BY_ID
    }


@pytest.mark.parametrize("definition", DEFINITIONS, ids=lambda one: one.id)
def test_marked_secret_is_kept_of_no_field_of_any_type(definition: Any) -> None:
    body = filled_with_secrets(definition.id)
    kept = repr(without_secrets(definition.id, body))
    assert CANARY not in kept, kept


def test_what_is_no_secret_is_kept() -> None:
    launch = {"imageUuid": "docker:nginx:1.8", "ports": ["80:80"], "environment": {"DB": "x"}, "command": ["sh"]}
    launch["labels"] = {"tier": "front", "basic-auth": "me:hash"}
    kept = without_secrets("service", {"name": "web", "scale": 3, "launchConfig": launch, "links": None, "x": 1})
    assert kept == {
        "name": "web",
        "scale": 3,
        "launchConfig": {
            "imageUuid": "docker:nginx:1.8",
            "ports": ["80:80"],
            "environment": {"DB": HIDDEN},
            "command": HIDDEN,
            "labels": {"tier": "front", "basic-auth": HIDDEN},
        },
    }


def test_password_is_hidden_whatever_it_is_called() -> None:
    assert _rule("note", define("password", CREATE)).is_hidden
    assert not _rule("note", define("string", CREATE)).is_hidden


@pytest.mark.parametrize(
    "text",
    [
        f"postgres://me:{CANARY}@db/x",
        f"postgres://me:a/b@{CANARY}@db",
        f"x?token={CANARY}",
        f'password="a {CANARY}"',
        f"api_key: {CANARY}",
        f"Authorization: Bearer {CANARY}",
        f"PWD=a,{CANARY}",
        "x" * 1020 + f"://me:{CANARY}@x",
    ],
)
def test_secret_inside_of_a_text_is_hidden(text: str) -> None:
    kept = without_secrets("host", {"description": f"see {text} there"})["description"]
    assert CANARY not in kept
    assert kept == HIDDEN or (kept.startswith("see ") and kept.endswith(" there"))


def test_text_of_several_lines_is_a_file_or_a_key() -> None:
    assert without_secrets("host", {"description": "-----BEGIN KEY-----\nabc\n"}) == {"description": HIDDEN}


values = st.recursive(
    st.none() | st.booleans() | st.integers(-9, 9) | st.text(max_size=9).map(lambda text: text * 20),
    lambda inner: st.lists(inner, max_size=5) | st.dictionaries(st.sampled_from("abcé\n"), inner, max_size=5),
    max_leaves=8,
)


@given(st.dictionaries(st.text(max_size=9), values, max_size=6), st.integers(30, 1500))
def test_text_is_json_of_bounded_length(body: dict[str, Any], longest: int) -> None:
    text = to_bounded_json(body, longest)
    assert len(text.encode()) <= longest
    kept = msgspec.json.decode(text)
    assert kept == body or ELLIPSIS in kept


def test_long_body_loses_its_longest_fields_first() -> None:
    body = {"name": "web", "ports": ["10086:80"] * 900, "description": "x" * 5000}
    kept = msgspec.json.decode(to_bounded_json(body, 2048))
    assert kept == {"name": "web", "description": "x" * 64 + ELLIPSIS, ELLIPSIS: ELLIPSIS}


@pytest.mark.tier(4)
@pytest.mark.parametrize("piece", ["pass", "key=", "://a", "basic ", "auth:'", "token "])
def test_hostile_text_is_read_in_bounded_time(piece: str) -> None:
    start = time.process_time()
    without_secrets("host", {"description": piece * 100_000})
    assert time.process_time() - start < 0.05
