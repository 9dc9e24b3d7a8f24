"""The API resources `alertReceiver` and `alertSilence`, which Corral adds to Rancher's API.

A receiver is a webhook or mailbox that is notified of problems; its URL and login are never returned.  A silence is a
period in which no new problems are sent.  Each belongs either to an environment, whose owners manage it, or to the
whole cluster, where only administrators do.
"""

from typing import Any, get_args

import msgspec

from node.api.calls.access import Access
from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.common import common_fields, common_values, find_in, rows_of
from node.api.definitions.definition import Action, Creation, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UNIQUE, FieldFlag
from node.capabilities.alerts.destination import DeliveryError, Destination
from node.commands import AddAlertReceiver, AddAlertSilence, AnyCommand, RemoveAlertReceiver, RemoveAlertSilence
from node.http.server.errors import ApiError
from node.model import CLUSTER_WIDE, AlertFormat, AlertReceiver, AlertSilence
from node.model.secret_purposes import receiver_purpose
from node.state.tables.alerts import MAX_SILENCE_SECONDS, MAX_TEXT

_ACTIVE = frozenset({"active"})
_ACCESS_HINT = "alerts are set up by the environment's owners and by administrators"
_SECRETS = ("url", "username", "password", "from", "to", "authority")


def _scope_for_new(call: Call) -> int:
    """Return the scope of a new receiver or silence; refuse non-administrators if the environment has no host.

    Every user may create environments, but not add hosts: so untrusted users cannot make the hosts send anything.
    """
    hosts = (row for row in call.state.hosts.values() if row.environment_id == call.scope and row.removed is None)
    if call.caller.kind != "admin" and not any(hosts):
        raise ApiError("Conflict", "this environment has no host: add one first")
    return call.scope or CLUSTER_WIDE


def _common_values(row: AlertReceiver | AlertSilence, kind: str, state: str, error: str | None = None) -> Values:
    values = common_values(row, kind=kind, owner=None, state=state, message=error, failed=bool(error))
    return {**values, "accountId": format_id("project", row.scope or None)}


def _receiver_values(call: Call, row: AlertReceiver) -> Values:
    return {
        **_common_values(row, "alertReceiver", row.state, row.error or None),
        **dict.fromkeys(_SECRETS),
        "format": row.format,
        "target": row.target,
        "criticalOnly": row.is_critical_only,
        "delivered": row.delivered,
        "waiting": len(row.outbox),
        "error": row.error or None,
    }


def _add_receiver(call: Call, data: Input) -> Creation:
    scope, is_admin = _scope_for_new(call), call.caller.kind == "admin"
    form: AlertFormat = data.get("format") or "json"
    texts = {name: data.get(name) or "" for name in ("url", "username", "password", "authority")}
    to = Destination(**texts, sender=data.get("from") or "", recipients=tuple(data.get("to") or ()))
    to.check(form)

    async def check_and_seal(access: Access) -> AnyCommand:
        try:
            await call.node.alerts.check(to, scope, is_by_admin=is_admin)
        except DeliveryError as error:
            raise ApiError("InvalidOption", str(error)) from None
        uuid = call.new_uuid()
        return AddAlertReceiver(
            uuid=uuid,
            name=data["name"],
            scope=scope,
            format=form,
            target=(", ".join(to.recipients) or to.host)[:MAX_TEXT],
            is_critical_only=bool(data.get("criticalOnly")),
            is_by_admin=is_admin,
            secret=await call.node.cluster_secrets.seal(msgspec.json.encode(to).decode(), receiver_purpose(uuid)),
        )

    return Creation(check_and_seal)


async def _test(call: Call, row: AlertReceiver, data: Input) -> AlertReceiver:
    try:
        await call.node.alerts.test(row)
    except DeliveryError as error:
        raise ApiError("Conflict", f"{row.name} did not get the message: {error}") from None
    return row


def _silence_values(call: Call, row: AlertSilence) -> Values:
    state = "expired" if row.state == "active" and row.until <= call.now else row.state
    own = {"problem": row.problem or None, "seconds": (row.until - row.created) // 1000, "until": row.until}
    return {**_common_values(row, "alertSilence", state), **own, "byAdmin": row.is_by_admin}


def _add_silence(call: Call, data: Input) -> Creation:
    texts: dict[str, Any] = {name: data.get(name) or "" for name in ("problem", "description")}
    scope, is_admin = _scope_for_new(call), call.caller.kind == "admin"
    return Creation(
        AddAlertSilence(uuid=call.new_uuid(), scope=scope, seconds=data["seconds"], is_by_admin=is_admin, **texts)
    )


ALERT_RECEIVER = Definition(
    id="alertReceiver",
    prefix="1ar",
    plural="alertReceivers",
    fields={
        **common_fields(("active", "removed"), writable=FieldFlag.READ_ONLY),
        "name": define("string", CREATE | REQUIRED | UNIQUE, max_length=63),
        "format": define("enum", CREATE, options=get_args(AlertFormat), default="json"),
        "url": define(
            "password",
            CREATE | NULLABLE | REQUIRED,
            max_length=2048,
            is_filter=False,
            description="the URL of the webhook or the mail server",
        ),
        "username": define("password", CREATE | NULLABLE, max_length=255, is_filter=False),
        "password": define(
            "password",
            CREATE | NULLABLE,
            max_length=2048,
            is_filter=False,
            description="the password for `username`; for a webhook without `username`, a bearer token",
        ),
        "from": define(
            "string",
            CREATE | NULLABLE,
            max_length=255,
            is_filter=False,
            description="the sender's address; only for the format `mail`",
        ),
        "to": define(
            "array[string]",
            CREATE | NULLABLE,
            max_items=10,
            description="the recipients' addresses; only for the format `mail`",
        ),
        "authority": define(
            "string",
            CREATE | NULLABLE,
            max_length=16384,
            is_filter=False,
            description="the CA certificate to verify the server with, in PEM; null for the host's trust store",
        ),
        "criticalOnly": define("boolean", CREATE, default=False, description="whether only critical problems are sent"),
        "target": define("string", description="the host name of the webhook, or the recipients of the mail"),
        "delivered": define("date", NULLABLE, description="when a message was last delivered"),
        "waiting": define("int", description="the number of messages that are not delivered yet"),
        "error": define("string", NULLABLE, is_filter=False, description="why the latest delivery failed"),
    },
    actions=(Action("test", _ACTIVE, output="alertReceiver", answer=_test),),
    acl={"admin": "crd", "owner": "crd", "project": "r"},
    keeps_admin_rights=True,
    access_hint=_ACCESS_HINT,
    rows=rows_of("alert_receivers"),
    find=find_in("alert_receivers"),
    may_see=lambda call, row: call.owns(row.scope),
    may_change=lambda call, row: call.caller.kind == "admin" or call.role == "owner",
    values=_receiver_values,
    create=_add_receiver,
    delete=lambda call, row: RemoveAlertReceiver(id=row.id),
)
ALERT_SILENCE = Definition(
    id="alertSilence",
    prefix="1as",
    plural="alertSilences",
    fields={
        **common_fields(("active", "expired", "removed"), writable=FieldFlag.READ_ONLY),
        "description": define("string", CREATE | NULLABLE, max_length=MAX_TEXT),
        "problem": define(
            "string",
            CREATE | NULLABLE,
            max_length=MAX_TEXT,
            description="the id of the problem to silence; null for all problems",
        ),
        "seconds": define(
            "int", CREATE | REQUIRED, min=1, max=MAX_SILENCE_SECONDS, description="how long the silence lasts"
        ),
        "until": define("date"),
        "byAdmin": define(
            "boolean",
            description="whether an administrator created the silence; only then it covers cluster-wide receivers",
        ),
    },
    acl={"admin": "crd", "owner": "crd", "project": "r"},
    keeps_admin_rights=True,
    access_hint=_ACCESS_HINT,
    rows=rows_of("alert_silences"),
    find=find_in("alert_silences"),
    may_see=lambda call, row: call.owns(row.scope),
    values=_silence_values,
    create=_add_silence,
    delete=lambda call, row: RemoveAlertSilence(id=row.id),
)
ALERTS = (ALERT_RECEIVER, ALERT_SILENCE)
"""All API types of this module."""
