"""Seals and opens private texts. Pure.

A sealed text is a text too, and keeps what the handlers need to know: equal texts of an environment are sealed alike,
and the length and the references to secrets stay readable. Its parts are separated by a control character:

    MARK  number of the key  MARK  length  MARK  ciphertext in base 85  MARK  references
"""

import re
import zlib
from base64 import b85decode, b85encode
from collections.abc import Sequence
from functools import cache, lru_cache, partial

import msgspec

from node import commands as c
from node.model import State
from node.state.rules.secret_references import REFERENCE, parse_reference
from node.state.texts.places import map_private, owner_of, owner_of_command, text_fields
from protocol.errors import AuthenticityError
from protocol.roles import key_of_workers
from protocol.seal import DeterministicCipher

COMPRESSED_FROM = 4096
"""Texts of this many characters are compressed, so that a sealed file fits wherever the file itself does."""
CACHED_TEXTS = 4096
"""The containers of a service have the same variables; these many short texts are opened only once."""

_MARK = "\x1e"
_SEALED = re.compile(f"{_MARK}([0-9]{{1,5}}){_MARK}([0-9]{{1,9}}){_MARK}([!-~]{{20,}}){_MARK}")


def key_number(text: str) -> int | None:
    """Return the number of the key with which a text is sealed, or None if it is not sealed."""
    return int(found[1]) if (found := _SEALED.match(text)) else None


def plain_length(text: str) -> int:
    """Return the number of characters that a text has when it is open."""
    return int(found[2]) if (found := _SEALED.match(text)) else len(text)


def needs_sealing(text: str) -> bool:
    """Whether a text hides anything. One that only names a secret does not."""
    return bool(text) and parse_reference(text) is None


class TextCipher:
    """The keys that one host has for private texts, oldest first.

    A worker has only those of the environment `workers_of`. A manager derives every environment's from its own.
    """

    def __init__(self, keys: Sequence[bytes], workers_of: int | None = None) -> None:
        self.keys, self.workers_of = tuple(keys), workers_of
        self._ciphers: dict[tuple[int, int], DeterministicCipher] = {}
        self._open_short = lru_cache(CACHED_TEXTS)(self._open)

    @property
    def newest(self) -> int:
        """The number of the key that seals."""
        return len(self.keys) - 1

    def has_keys_of(self, environment_id: int) -> bool:
        return self.workers_of in (None, environment_id)

    def seal(self, environment_id: int, text: str) -> str:
        """Seal a text, also one that looks sealed: else users could have the texts of others opened for them."""
        if not needs_sealing(text):
            return text
        data = zlib.compress(text.encode()) if len(text) >= COMPRESSED_FROM else text.encode()
        box = b85encode(self._cipher(self.newest, environment_id).seal(data)).decode()
        references = "".join(dict.fromkeys(each[0] for each in REFERENCE.finditer(text)))
        return _MARK.join(("", str(self.newest), str(len(text)), box, references))

    def open(self, environment_id: int, text: str) -> str:
        """Open a text. One that is not sealed to this environment with one of these keys is returned as it is."""
        if not text.startswith(_MARK):
            return text
        return (self._open_short if len(text) < COMPRESSED_FROM else self._open)(environment_id, text)

    def _open(self, environment_id: int, text: str) -> str:
        found = _SEALED.match(text)
        if found is None or int(found[1]) > self.newest:
            return text
        try:
            data = self._cipher(int(found[1]), environment_id).open(b85decode(found[3]))
            return (zlib.decompress(data) if int(found[2]) >= COMPRESSED_FROM else data).decode()
        except AuthenticityError, ValueError, zlib.error:
            return text

    def _cipher(self, number: int, environment_id: int) -> DeterministicCipher:
        if (number, environment_id) not in self._ciphers:
            key = (
                self.keys[number] if self.workers_of is not None else key_of_workers(self.keys[number], environment_id)
            )
            self._ciphers[number, environment_id] = DeterministicCipher(key, b"private texts")
        return self._ciphers[number, environment_id]


def has_texts(command: c.AnyCommand) -> bool:
    """Whether a command is of a kind that may have private texts."""
    singles = command.commands if isinstance(command, c.Batch) else (command,)
    return any(text_fields(type(each)) for each in singles)


def seal_command(cipher: TextCipher, state: State, command: c.AnyCommand) -> c.AnyCommand:
    """Return a command with its private texts sealed. `cipher` must be a manager's."""
    seal_once = cache(cipher.seal)  # Services that share an env file repeat all its values.

    def sealed[T](value: T, environment_id: int) -> T:
        result: T = map_private(value, partial(seal_once, environment_id))
        return result

    def single(each: c.SingleCommand) -> c.SingleCommand:
        if isinstance(each, c.RecordAudit):
            return msgspec.structs.replace(each, entries=tuple(sealed(one, owner_of(one)) for one in each.entries))
        return sealed(each, owner_of_command(state, each)) if text_fields(type(each)) else each

    if isinstance(command, c.Batch):
        return msgspec.structs.replace(command, commands=tuple(map(single, command.commands)))
    return single(command)
