"""The state as readers see it: with the private texts open, as far as this host has the keys. Pure."""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any

import msgspec

from node.model import Change, LaunchConfig, State, Table
from node.state.texts.cipher import TextCipher
from node.state.texts.places import TEXT_TABLES, map_private, owner_of, text_fields

RECENT_LAUNCHES = 256


class OpenView:
    """Follows a sequence of stored states.

    Readers find changes by identity. So a table, row or field that is the same object in two stored states is also
    the same object in their views.
    """

    def __init__(self) -> None:
        self._stored: State | None = None
        self._cipher: TextCipher | None = None
        self._tables: dict[Table, dict[int, Any]] = {}
        """The opened tables. Those without a sealed text are left out."""
        self._launches: dict[tuple[int, str, str], tuple[LaunchConfig, LaunchConfig]] = {}
        """Recent launch configs, as stored and as opened, so that the containers of a service share one."""

    def follow(self, stored: State, cipher: TextCipher | None, changes: Sequence[Change]) -> State:
        """Return the view of the next state. `changes` has the rows that differ from the last one."""
        if not _opens_the_same(self._cipher, cipher):
            self._stored, self._tables, self._launches = None, {}, {}
        self._cipher = cipher
        for table in TEXT_TABLES if cipher is not None else ():
            rows = getattr(stored, table)
            if self._stored is None:
                self._update(table, rows, {}, rows)
            elif rows is not (before := getattr(self._stored, table)):
                self._update(table, rows, before, (each.id for each in changes if each.table == table))
        self._stored = stored
        return msgspec.structs.replace(stored, **self._tables) if self._tables else stored

    def _update(self, table: Table, rows: dict[int, Any], before: dict[int, Any], changed: Iterable[int]) -> None:
        shown = self._tables.get(table, before)
        opened = {key: self._open(rows.get(key), before.get(key), shown.get(key)) for key in changed}
        if table not in self._tables and all(row is rows.get(key) for key, row in opened.items()):
            return
        updated = self._tables[table] = self._tables.get(table, rows) | opened
        for key in (key for key, row in opened.items() if row is None):
            del updated[key]

    def _open(self, row: Any, old: Any, shown: Any) -> Any:
        """Open a row. `old` is the row as it was stored before, and `shown` as it was opened."""
        if row is old:
            return shown
        if row is None or self._cipher is None or not self._cipher.has_keys_of(owner := owner_of(row)):
            return row
        open_text, fields = partial(self._cipher.open, owner), {}
        kind: type = type(row)
        for name in text_fields(kind):
            value = getattr(row, name)
            if old is not None and value is getattr(old, name):
                opened = getattr(shown, name)
            elif isinstance(value, LaunchConfig):
                opened = self._open_launch(value, owner, open_text)
            else:
                opened = map_private(value, open_text) if value else value
            if opened is not value:
                fields[name] = opened
        return msgspec.structs.replace(row, **fields) if fields else row

    def _open_launch(self, launch: LaunchConfig, owner: int, open_text: Callable[[str], str]) -> LaunchConfig:
        key = owner, launch.image_uuid, "".join(launch.environment.values())
        stored, opened = self._launches.get(key, (None, launch))
        if stored != launch:
            if len(self._launches) == RECENT_LAUNCHES:
                self._launches.clear()
            stored, opened = self._launches[key] = launch, map_private(launch, open_text)
        return launch if opened is stored else opened


def _opens_the_same(old: TextCipher | None, new: TextCipher | None) -> bool:
    """Whether no stored text opens otherwise with `new`. A key that is added has sealed nothing yet."""
    if old is None or new is None:
        return old is new
    return old.workers_of == new.workers_of and old.keys == new.keys[: len(old.keys)]
