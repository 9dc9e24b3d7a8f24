"""Command handlers for alert receivers and silences; node.capabilities.alerts.plan decides what is sent.

A *receiver* is a webhook or mailbox that is notified of problems. A *silence* suppresses new alerts for a time.
"""

import re

import msgspec
from msgspec.structs import replace

from node import commands as c
from node.model import CLUSTER_WIDE, AlertReceiver, AlertSilence, Done, RefusedError, ToldProblem
from node.state.handlers import handles
from node.state.secrets import check_secret, drop_unused_keys
from node.state.tables.environments import live_environment
from node.state.txn import Txn

MAX_RECEIVERS, MAX_SILENCES = 8, 32
"""Limits per scope, which is one environment or the whole cluster."""
MAX_SCOPES = 64
"""Maximum number of environments with receivers, and likewise with silences."""
MAX_NOTIFIED, MAX_OUTBOX = 100, 8
"""Limits per receiver: problems that it has been notified of, and messages awaiting delivery."""
MAX_TEXT = 300
"""Maximum length of a receiver's target, a silence's texts or a delivery error, in characters."""
MAX_ITEM_BYTES = 4096
"""Maximum encoded size of the problem in a ReportOutageAlert command."""
MAX_SILENCE_SECONDS = 30 * 24 * 3600
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")


def _check_quota(txn: Txn, scope: int, scopes: list[int], most: int, what: str) -> None:
    """Raise RefusedError unless `scope` may have another row. `scopes` holds the scope of each existing row."""
    if scope != CLUSTER_WIDE:
        live_environment(txn, scope)
        if len({*scopes, scope} - {CLUSTER_WIDE}) > MAX_SCOPES:
            raise RefusedError("MaxLimitExceeded", f"{MAX_SCOPES} environments have {what}: ask an administrator")
    if scopes.count(scope) >= most:
        raise RefusedError("MaxLimitExceeded", f"there are {most} {what} already: remove one first")


def _check_texts(**texts: str) -> None:
    for field, text in texts.items():
        if len(text) > MAX_TEXT:
            raise RefusedError("MaxLengthExceeded", f"expected at most {MAX_TEXT} characters", field)


def _receiver(txn: Txn, number: int) -> AlertReceiver:
    row = txn.table(AlertReceiver).get(number)
    if row is None or row.removed is not None:
        raise RefusedError("Not Found", f"there is no receiver 1ar{number}: see `node alert ls`")
    return row


@handles(c.AddAlertReceiver)
def add_receiver(txn: Txn, command: c.AddAlertReceiver) -> Done:
    if not _NAME.fullmatch(command.name):
        raise RefusedError("InvalidFormat", "a name has up to 63 letters, digits, dots and dashes", "name")
    _check_texts(target=command.target)
    rows = [row for row in txn.table(AlertReceiver).values() if row.removed is None]
    if any((row.scope, row.name) == (command.scope, command.name) for row in rows):
        raise RefusedError("NotUnique", f"there is a receiver {command.name} already", "name")
    _check_quota(txn, command.scope, [row.scope for row in rows], MAX_RECEIVERS, "receivers")
    check_secret(txn, CLUSTER_WIDE, command.secret)
    for old in [row for row in txn.table(AlertReceiver).values() if row.removed is not None]:
        txn.drop(AlertReceiver, old.id)
    txn.put(new := txn.new_row(AlertReceiver, command))
    return Done("alertReceiver", new.id)


@handles(c.RemoveAlertReceiver)
def remove_receiver(txn: Txn, command: c.RemoveAlertReceiver) -> Done:
    txn.put(replace(_receiver(txn, command.id), state="removed", removed=txn.at, secret=None, told=(), outbox=()))
    drop_unused_keys(txn, CLUSTER_WIDE)
    return Done("alertReceiver", command.id)


@handles(c.AddAlertSilence)
def add_silence(txn: Txn, command: c.AddAlertSilence) -> Done:
    if not 0 < command.seconds <= MAX_SILENCE_SECONDS:
        raise RefusedError("MaxLimitExceeded", "a silence lasts from a second to 30 days", "seconds")
    _check_texts(problem=command.problem, description=command.description)
    same = command.scope, command.problem, command.is_by_admin
    for old in list(txn.table(AlertSilence).values()):
        if old.removed is not None or old.until <= txn.at or (old.scope, old.problem, old.is_by_admin) == same:
            txn.drop(AlertSilence, old.id)
    _check_quota(txn, command.scope, [row.scope for row in txn.table(AlertSilence).values()], MAX_SILENCES, "silences")
    txn.put(new := txn.new_row(AlertSilence, command, until=txn.at + 1000 * command.seconds))
    return Done("alertSilence", new.id)


@handles(c.RemoveAlertSilence)
def remove_silence(txn: Txn, command: c.RemoveAlertSilence) -> Done:
    row = txn.table(AlertSilence).get(command.id)
    if row is None or row.removed is not None:
        raise RefusedError("Not Found", f"there is no silence 1as{command.id}: see `node alert ls`")
    txn.put(replace(row, state="removed", removed=txn.at))
    return Done("alertSilence", row.id)


@handles(c.QueueAlerts)
def queue_alerts(txn: Txn, command: c.QueueAlerts) -> Done:
    """Append messages to a receiver's outbox, and store which problems the receiver has been notified of."""
    row = _receiver(txn, command.id)
    if row.revision != command.revision:
        raise RefusedError("Conflict", "the receiver was told of something else meanwhile")
    if len(command.told) > MAX_NOTIFIED + 1 or len(row.outbox) + len(command.messages) > MAX_OUTBOX:
        raise RefusedError("MaxLimitExceeded", "too much waits for this receiver")
    txn.put(replace(row, revision=row.revision + 1, told=command.told, outbox=row.outbox + command.messages))
    return Done("alertReceiver", row.id)


@handles(c.RecordAlertDelivery)
def record_delivery(txn: Txn, command: c.RecordAlertDelivery) -> Done:
    """Record a delivery attempt. The message leaves the outbox if it was delivered or the sender gives up."""
    row = replace(_receiver(txn, command.id), tried=txn.at, error=command.error[:MAX_TEXT])
    if command.gives_up or not command.error:
        row = replace(row, outbox=tuple(each for each in row.outbox if each.id != command.message))
    if command.error:
        txn.put(replace(row, failures=row.failures + 1, failing_since=row.failing_since or txn.at))
    else:
        txn.put(replace(row, failures=0, failing_since=None, delivered=txn.at))
    return Done("alertReceiver", row.id)


@handles(c.RecordAlertRefusal)
def record_refusal(txn: Txn, command: c.RecordAlertRefusal) -> Done:
    txn.put(replace(_receiver(txn, command.id), refusal=command.refusal[:MAX_TEXT], refused_at=txn.at))
    return Done("alertReceiver", command.id)


@handles(c.ReportOutageAlert)
def report_outage(txn: Txn, command: c.ReportOutageAlert) -> Done:
    """Record an outage alert that a host sent to a receiver while the cluster had no leader to record it.

    The leader then announces the end of the outage, as it does for any other problem.

    Several hosts may report the same outage, and only the first report counts. It increments the receiver's counter
    `outages`, and a report whose `command.outages` differs from that counter is ignored.
    """
    row = _receiver(txn, command.id)
    if len(msgspec.msgpack.encode(command.item)) > MAX_ITEM_BYTES:
        raise RefusedError("MaxLengthExceeded", f"a problem has at most {MAX_ITEM_BYTES} bytes", "item")
    if command.outages == row.outages:
        others = [each for each in row.told if each.item.key != command.item.key][:MAX_NOTIFIED]
        told = (*others, ToldProblem(item=command.item))
        txn.put(replace(row, revision=row.revision + 1, outages=row.outages + 1, told=told))
    return Done("alertReceiver", row.id)
