"""Garbage collection of removed or finished rows. A row stays for as long as another row refers to it."""

from collections.abc import Mapping
from typing import Any

import msgspec

from node.commands import PurgeRows
from node.model import TABLES, Done, PullTask, RefusedError, Row, Service, Table
from node.state.handlers import handles
from node.state.history import prune_histories
from node.state.references import CHILDREN_FIRST, referred_to
from node.state.txn import Txn


def ended_at(row: Row) -> int | None:
    """Return when a row was removed or, for a PullTask, finished (epoch ms); None if that has not happened."""
    return row.finished if isinstance(row, PullTask) else row.removed


@handles(PurgeRows)
def purge_rows(txn: Txn, command: PurgeRows) -> Done:
    """Drop those of the given rows that have ended and that no row refers to; keep the others for later.

    Links to the dropped services are deleted too, and the event histories are pruned.
    """
    wanted: dict[Table, list[int]] = {table: [] for table in CHILDREN_FIRST}
    for name, row_id in command.rows:
        table = next((table for table in CHILDREN_FIRST if table == name), None)
        if table is None:
            raise RefusedError("InvalidOption", f"there is no table {name[:40]!a}", "rows")
        wanted[table].append(row_id)
    dropped = 0
    for table, ids in wanted.items():
        if ids:
            dropped += _purge_table(txn, table, ids)
    prune_histories(txn)
    return Done("purge", dropped)


def _purge_table(txn: Txn, table: Table, ids: list[int]) -> int:
    used = referred_to(txn, table)
    rows: Mapping[int, Any] = txn.table(TABLES[table])
    ended_ids = [row_id for row_id in dict.fromkeys(ids) if row_id in rows and ended_at(rows[row_id]) is not None]
    dropped = {row_id for row_id in ended_ids if row_id not in used}
    environments = {rows[row_id].environment_id for row_id in dropped} if table == "services" else set()
    for row_id in ended_ids:
        if row_id in dropped:
            txn.drop(TABLES[table], row_id)
    if environments:
        _drop_links(txn, dropped, environments)
    return len(dropped)


def _drop_links(txn: Txn, purged_ids: set[int], environments: set[int]) -> None:
    """Drop links to removed services: clients do not see them, but they count towards a service's limit.

    Only the environments of the removed services matter, since links never lead into another one.
    """
    for service in list(txn.table(Service).values()):
        if (
            service.links
            and service.environment_id in environments
            and any(link.service_id in purged_ids for link in service.links)
        ):
            left = tuple(link for link in service.links if link.service_id not in purged_ids)
            txn.put(msgspec.structs.replace(service, links=left))
