"""What RecordAudit means: which entries the audit log accepts, and which rows it drops for them.

The log has a size limit, shared by actor and environment.  If one of them fills the log, it loses its own oldest rows
and cannot push out those of others.  The oldest rows are those that arrived first, whatever their dates say.
"""

from collections.abc import Iterable, Sequence

from node.commands import RecordAudit
from node.model import AuditEntry, AuditRow, Done, Host, RefusedError
from node.state.handlers import handles
from node.state.txn import Txn

LOGIN, LOGOUT, JOIN, LEAVE = "account.login", "account.logout", "host.join", "host.leave"
"""Events that are not calls of the API's types."""
MAX_ROWS = 2000
MAX_REFUSED = 400
"""How many of the rows may be refusals, so that an attacker cannot flood the log to hide an action."""
MAX_STRANGERS = 200
"""How many of the rows may come from unknown callers."""
MAX_CLOCK_MS = 86_400_000
"""How much a host's clock may differ; a time that is further off is replaced by the cluster's."""
MAX_TEXT = 2048
"""Characters of a request, of a response, and of what was there before."""
MAX_WORD = 255
"""Characters of each other text."""


@handles(RecordAudit)
def record_audit(txn: Txn, command: RecordAudit) -> Done:
    """Add the requests that a host answered, each entry once, and drop what is too old or too much."""
    for entry in command.entries:
        _check(entry)
    host = next((row for row in txn.table(Host).values() if row.node == command.node and row.state != "removed"), None)
    host_id = None if host is None else host.id
    known = {row.created for row in txn.table(AuditRow).values() if row.host_id == host_id}
    new = [entry for entry in command.entries if entry.created not in known]
    for entry in new:
        fields = {name: getattr(entry, name) for name in AuditEntry.__struct_fields__}
        if abs(txn.at - entry.created) > MAX_CLOCK_MS:
            fields["created"] = txn.at
        txn.put(AuditRow(id=txn.next_id(AuditRow), host_id=host_id, **fields))
    for row_id in superfluous(txn.table(AuditRow).values()):
        txn.drop(AuditRow, row_id)
    return Done("auditLog", len(new))


def _check(entry: AuditEntry) -> None:
    for name in AuditEntry.__struct_fields__:
        value = getattr(entry, name)
        longest = MAX_TEXT if name in ("request", "response", "before") else MAX_WORD
        if isinstance(value, str) and len(value) > longest:
            raise RefusedError(
                "MaxLengthExceeded", f"{name} of an audit entry has more than {longest} characters", name
            )


def superfluous(rows: Iterable[AuditRow]) -> list[int]:
    """Return the rows to drop; `rows` are in the order of ids."""
    gone: list[int] = []
    shares: dict[object, list[int]] = {"strangers": [], "refused": []}
    for row in rows:
        shares.setdefault(_share_of(row), []).append(row.id)
    for name, most in (("strangers", MAX_STRANGERS), ("refused", MAX_REFUSED)):
        gone += shares[name][:-most]
        shares[name] = shares[name][-most:]
    level = fair_level([len(ids) for ids in shares.values()], MAX_ROWS)
    gone += [row_id for ids in shares.values() for row_id in ids[:-level]]
    # With more actors than rows, each keeps one row, and the oldest of those are dropped.
    return gone + sorted(row_id for ids in shares.values() for row_id in ids[-level:])[:-MAX_ROWS]


def _share_of(row: AuditRow) -> object:
    if row.code >= 400:
        return "strangers" if row.auth_type is None else "refused"
    # Scripts may log in every minute, for months.
    return ("logins" if row.event in (LOGIN, LOGOUT) else row.environment_id), row.account_id


def fair_level(sizes: Sequence[int], room: int) -> int:
    """Return the most rows that each may keep, at least 1: small shares keep everything, large ones are cut to equal
    size."""
    waiting = len(sizes)
    for size in sorted(sizes):
        if size * waiting > room:
            return max(1, room // waiting)
        room, waiting = room - size, waiting - 1
    return max(1, *sizes)
