"""Command handler for the audit log: validation of new entries and eviction of old rows.

The log's capacity is divided fairly among *shares*; the largest shares lose their oldest rows first. A share is one
person's successful requests, or the cluster's events, and is divided likewise among environments and logins. Failed
requests form two limited shares: that of authenticated callers is divided by person, that of unknown callers by
address. Age is the order of arrival, regardless of timestamps.
"""

from collections.abc import Iterable

import msgspec

from node.commands import RecordAudit
from node.model import AuditedService, AuditEntry, AuditRow, Done, Environment, Host, RefusedError
from node.model.fairness import round_robin
from node.state.handlers import handles
from node.state.texts.cipher import plain_length
from node.state.txn import Txn

LOGIN, LOGOUT, JOIN, LEAVE = "account.login", "account.logout", "host.join", "host.leave"
"""Names of the audit events that do not correspond to an operation on an API resource."""
MAX_ROWS = 2000
MAX_REFUSED = 400
"""Most rows for failed requests of authenticated callers, so that a flood of them cannot hide an action."""
MAX_UNAUTHENTICATED = 200
"""Most rows for failed requests of unknown callers, in addition to MAX_REFUSED."""
MAX_CLOCK_SKEW_MS = 86_400_000
"""An entry's timestamp is replaced by the leader's time if the two differ by more than this."""
MAX_TEXT = 2048
"""Maximum length of an entry's `request`, `response` and `before`, in characters."""
MAX_SERVICES_BYTES = 1000
"""Maximum encoded size of the services that one entry names."""
MAX_WORD = 255
"""Maximum length of every other string of an entry, in characters."""


@handles(RecordAudit)
def record_audit(txn: Txn, command: RecordAudit) -> Done:
    """Append a host's audit entries, skipping duplicates, and evict the rows that exceed the limits."""
    for entry in command.entries:
        _check(entry)
    host = next((row for row in txn.table(Host).values() if row.node == command.node and row.state != "removed"), None)
    host_id = None if host is None else host.id
    known = {row.created for row in txn.table(AuditRow).values() if row.host_id == host_id}
    new = [entry for entry in command.entries if entry.created not in known]
    for entry in new:
        fields = {name: getattr(entry, name) for name in AuditEntry.__struct_fields__}
        if abs(txn.at - entry.created) > MAX_CLOCK_SKEW_MS:
            fields["created"] = txn.at
        if (environment := txn.table(Environment).get(entry.environment_id or 0)) is not None:
            fields["environment_name"] = environment.name[:MAX_WORD]
        txn.put(AuditRow(id=txn.next_id(AuditRow), host_id=host_id, **fields))
    for row_id in rows_to_evict(txn.table(AuditRow).values()):
        txn.drop(AuditRow, row_id)
    return Done("auditLog", len(new))


def encoded_bytes(service: AuditedService) -> int:
    """Return what a service takes of an entry's MAX_SERVICES_BYTES."""
    return len(msgspec.msgpack.encode(service))


def _check(entry: AuditEntry) -> None:
    if sum(map(encoded_bytes, entry.services)) > MAX_SERVICES_BYTES:
        raise RefusedError("MaxLimitExceeded", "an audit entry names too many services", "services")
    for name in AuditEntry.__struct_fields__:
        value = getattr(entry, name)
        longest = MAX_TEXT if name in ("request", "response", "before") else MAX_WORD
        if isinstance(value, str) and (plain_length(value) if longest == MAX_TEXT else len(value)) > longest:
            raise RefusedError(
                "MaxLengthExceeded", f"{name} of an audit entry has more than {longest} characters", name
            )


def rows_to_evict(rows: Iterable[AuditRow]) -> list[int]:
    """Return the ids of the rows to delete so that the log is within its limits. `rows` must be sorted by id."""
    newest = list(rows)[::-1]
    failed = [row for row in newest if row.code >= 400]
    candidates = (
        *round_robin((row for row in newest if row.code < 400), lambda row: (row.share, _share_of(row))),
        *round_robin((row for row in failed if row.auth_type), lambda row: row.share)[:MAX_REFUSED],
        *round_robin((row for row in failed if not row.auth_type), lambda row: row.client)[:MAX_UNAUTHENTICATED],
    )
    in_turn = round_robin(candidates, lambda row: row.share if row.code < 400 else _share_of(row))
    return sorted({row.id for row in newest} - {row.id for row in in_turn[:MAX_ROWS]})


def _share_of(row: AuditRow) -> object:
    if row.code >= 400:
        return "strangers" if row.auth_type is None else "refused"
    # Scripts may log in every minute, for months.
    return ("logins" if row.event in (LOGIN, LOGOUT) else row.environment_id), row.account_id
