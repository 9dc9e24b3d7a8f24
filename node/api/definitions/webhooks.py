"""The API resource `webhook`, a secret URL that redeploys a stack, and the types that show a redeploy's progress.

Webhooks are stored in their stack's row; node.api.webhooks serves the URLs.

A redeploy resolves the stack's image tags again, and upgrades the services whose image has changed.
In the API, a stack is an `environment`, and an environment is a `project` or `account`.
"""

from collections.abc import Iterable, Iterator
from typing import get_args

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id, parse_id
from node.api.definitions.common import LABEL_CHARS
from node.api.definitions.definition import Creation, Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED
from node.api.definitions.keys import issuer_of, url_for_hosts, why_no_delegation
from node.auth.keys import new_api_key
from node.commands import AddWebhook, RemoveWebhook
from node.http.server.errors import ApiError
from node.model import RedeployStatus, Stack, State, Webhook
from node.state.traffic.domains import api_domains

PATH = "/v1-webhooks"
"""The path prefix of the secret webhook URLs."""


class WebhookRow(msgspec.Struct, frozen=True):
    """A webhook with its stack."""

    stack: Stack
    hook: Webhook

    @property
    def id(self) -> str:
        """The API id: the stack's id, a hyphen, and the webhook's key."""
        return f"{format_id('environment', self.stack.id)}-{self.hook.key}"


def webhooks_of(stacks: Iterable[Stack]) -> Iterator[WebhookRow]:
    """Yield the webhooks of those stacks that are not being removed."""
    return (WebhookRow(stack, hook) for stack in stacks if stack.state == "active" for hook in stack.webhooks)


def find_webhook(state: State, text: str) -> WebhookRow | None:
    """Return the webhook whose API id is `text`; None if there is none, or its stack is being removed."""
    stack = state.stacks.get(parse_id(text.partition("-")[0]) or 0)
    return next((row for row in webhooks_of([stack] if stack else ()) if row.id == text), None)


def _values(call: Call, row: WebhookRow) -> Values:
    return {
        "accountId": format_id("project", row.stack.environment_id),
        "created": row.hook.created,
        "environmentId": format_id("environment", row.stack.id),
        "name": row.hook.name,
        "state": "active" if find_webhook(call.state, row.id) else "removed",
    }


def _create(call: Call, data: Input) -> Creation:
    if (why := why_no_delegation(call, "webhooks")) is not None:
        raise ApiError("Forbidden", why)
    stack, key = call.state.stacks.get(data["environmentId"]), new_api_key(call.rng)
    if stack is None or not call.owns(stack.environment_id):
        raise ApiError("InvalidReference", "there is no such stack: see `node stack ls`", field="environmentId")
    own = key.access[:8].lower()
    row = WebhookRow(
        stack, Webhook(key=own, name=data.get("name") or own, secret_hash=key.stored, issuer=issuer_of(call))
    )
    base = min((f"https://{name}" for name in api_domains(call.state).values()), default=url_for_hosts(call))
    url = f"{base}{PATH}/{row.id}/{key.secret}"
    return Creation(AddWebhook(id=stack.id, webhook=row.hook), {"url": url}, row.id)


WEBHOOK = Definition(
    id="webhook",
    plural="webhooks",
    fields={
        "accountId": define("reference[account]"),
        "created": define("date"),
        "environmentId": define("reference[environment]", CREATE | REQUIRED, description="the stack to redeploy"),
        "id": define("string"),
        "name": define("string", CREATE | NULLABLE, max_length=63, valid_chars=LABEL_CHARS),
        "state": define("enum", options=("active", "removed")),
        "url": define(
            "string",
            NULLABLE,
            is_once=True,
            is_filter=False,
            description="the secret URL; a POST to it redeploys the stack",
        ),
    },
    links=(Relationship("environment", "environment", lambda call, row: row.stack),),
    acl={"admin": "crd", "project": "crd"},
    rows=lambda call: webhooks_of(call.state.stacks.values()),
    find=lambda call, text: find_webhook(call.state, text),
    may_see=lambda call, row: call.owns(row.stack.environment_id),
    identify=lambda row: row.id,
    values=_values,
    create=_create,
    delete=lambda call, row: RemoveWebhook(id=row.stack.id, key=row.hook.key),
)
REDEPLOY = Definition(
    id="redeploy",
    plural="redeploys",
    fields={
        "number": define("int"),
        "services": define("array[redeployStep]"),
        "state": define("enum", options=("requested", "running", "done", "failed")),
    },
    acl={"admin": "", "project": ""},
)
"""The API type that shows the progress of a stack's redeploy."""
REDEPLOY_STEP = Definition(
    id="redeployStep",
    plural="redeploySteps",
    fields={
        "message": define("string", NULLABLE),
        "name": define("string"),
        "state": define("enum", options=get_args(RedeployStatus)),
    },
    acl={"admin": "", "project": ""},
)
"""The progress of one service within a redeploy."""
