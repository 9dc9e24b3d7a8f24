"""Parsing, validation and expansion of `${secret:NAME}` references in a launch config (docs/reference/compose.md).

Only names listed in `secret_references` are references; any other text is literal. Values are substituted only on the
container's host. Pure.
"""

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

import msgspec

from node.model import LaunchConfig, RefusedError

REFERENCE = re.compile(r"\$\{secret:([A-Za-z0-9_.-]{1,128})\}")
MAX_REFERENCES = 100
"""Maximum number of secrets that one launch config refers to."""
MAX_EXPANDED_CHARS = 1 << 20
"""Maximum total length of the values substituted into the strings and files of one container."""
PLACES = "environment, command, entrypoint, a healthcheck's test, labels, metadata and the content of configs"
"""Where references are supported, for error messages."""

_TEXTS = ("environment", "command", "entry_point", "health_cmd")
_OWN_LABELS = ("io.rancher.", "io.corral.", "corral.")
"""Prefixes of the labels that the cluster itself reads; references are not expanded in them."""


class UnsupportedReferenceError(RefusedError):
    """A field that does not support secret references has one."""


def reference_to(name: str) -> str:
    """Return the text `${secret:NAME}` that refers to the secret `name`."""
    return f"${{secret:{name}}}"


def parse_reference(text: str) -> str | None:
    """Return the secret's name if a text is one reference and nothing else."""
    match = REFERENCE.fullmatch(text)
    return match[1] if match else None


def references_in(value: Any) -> Iterator[str]:
    """Yield the names that the texts in a value refer to, at any depth."""
    if isinstance(value, str):
        yield from REFERENCE.findall(value)
    elif isinstance(value, msgspec.Struct):
        yield from references_in(msgspec.structs.astuple(value))
    elif isinstance(value, dict | list | tuple):
        for each in value.items() if isinstance(value, dict) else value:
            yield from references_in(each)


def map_texts(value: Any, change: Callable[[str], str]) -> Any:
    """Apply `change` to every string in a nested value, except to map keys."""
    if isinstance(value, dict):
        return {key: map_texts(each, change) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return type(value)(map_texts(each, change) for each in value)
    return change(value) if isinstance(value, str) else value


def map_launch(launch: LaunchConfig, change: Callable[[str], str]) -> LaunchConfig:
    """Apply `change` to every string of a launch config that supports references."""
    labels = {name: text if name.startswith(_OWN_LABELS) else change(text) for name, text in launch.labels.items()}
    texts = {name: map_texts(getattr(launch, name), change) for name in _TEXTS}
    return msgspec.structs.replace(launch, labels=labels, **texts)


def check_references(launch: LaunchConfig) -> None:
    """Raise RefusedError if there are too many references, or one is in a field that does not support them."""
    if len(launch.secret_references) > MAX_REFERENCES:
        message = f"a container refers to at most {MAX_REFERENCES} secrets"
        raise RefusedError("MaxLimitExceeded", message, "secretReferences")
    if launch.secret_references:
        refuse_references(map_launch(launch, lambda text: ""), launch.secret_references)


def refuse_references(record: msgspec.Struct, names: Collection[str]) -> None:
    """Raise UnsupportedReferenceError if any field of `record` refers to one of the secrets in `names`."""
    for field, value in zip(record.__struct_encode_fields__, msgspec.structs.astuple(record), strict=True):
        for name in references_in(value):
            if name in names:
                own = f", but not in labels that begin with {' or '.join(_OWN_LABELS)}" if field == "labels" else ""
                message = f"the secret {name} cannot be used in {field}: secrets work in the values of {PLACES}{own}"
                raise UnsupportedReferenceError("InvalidOption", message, field)


class Expander:
    """Expands the secret references in the strings of one container.

    `values` maps the names of secrets to their plaintext. References inside a substituted value are not expanded.
    """

    def __init__(self, values: Mapping[str, str]) -> None:
        self._values = values
        self._chars_left = MAX_EXPANDED_CHARS

    def expand(self, text: str) -> str:
        """Replace the references in `text` with their values. A reference to an unknown name stays as it is.

        Raises ValueError once the values of all calls together exceed MAX_EXPANDED_CHARS; the message contains no
        secret.
        """
        return REFERENCE.sub(self._value, text)

    def _value(self, match: re.Match[str]) -> str:
        value = self._values.get(match[1], match[0])
        self._chars_left -= len(value) if match[1] in self._values else 0
        if self._chars_left < 0:
            raise ValueError(
                f"its references to secrets stand for more than {MAX_EXPANDED_CHARS >> 20} MiB: mount large ones"
            )
        return value
