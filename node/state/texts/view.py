"""The state as readers see it: with the private texts open, as far as this host has the keys. Pure."""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any

import msgspec

from node.model import Change, State, Table
from node.state.texts.cipher import TextCipher
from node.state.texts.places import TEXT_TABLES, map_private, owner_of, text_fields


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

    def follow(self, stored: State, cipher: TextCipher | None, changes: Sequence[Change] | None) -> State:
        """Return the view of the next state. `changes` has the rows that differ from the last; None if any may."""
        if changes is None or cipher is not self._cipher:
            self._stored, self._cipher, self._tables = None, cipher, {}
        for table in TEXT_TABLES if cipher is not None else ():
            rows = getattr(stored, table)
            if self._stored is None:
                self._update(table, rows, {}, rows)
            elif rows is not (before := getattr(self._stored, table)):
                self._update(table, rows, before, (each.id for each in changes or () if each.table == table))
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
            is_same = old is not None and value is getattr(old, name)
            if (opened := getattr(shown, name) if is_same else map_private(value, open_text)) is not value:
                fields[name] = opened
        return msgspec.structs.replace(row, **fields) if fields else row
