"""The API resource `dnsProvider`: a zone in which hosts answer dns-01 challenges. Its token is never returned."""

from contextlib import suppress
from functools import partial
from typing import get_args
from urllib.parse import urlsplit

import trio

from node.api.calls.access import Access
from node.api.calls.call import Call
from node.api.definitions.common import (
    common_fields,
    common_values,
    environment_for_new,
    find_in,
    may_see_owned,
    rows_of,
)
from node.api.definitions.definition import Creation, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UNIQUE, FieldFlag
from node.commands import AddDnsProvider, RemoveDnsProvider
from node.http.server.errors import ApiError
from node.http.ssrf import is_internal, resolve_checked
from node.model import DnsDriver, DnsProvider
from node.model.secret_purposes import dns_provider_purpose
from node.plan.internal_networks import admin_only_networks

_NO_TOKEN = "its token is gone with the last host that could read it: remove it, and add it again"


def _values(call: Call, row: DnsProvider) -> Values:
    message = _NO_TOKEN if row.secret is None and row.removed is None else None
    values = common_values(row, kind="dnsProvider", owner=row.environment_id, state=row.state, message=message)
    return {**values, "driver": row.driver, "url": row.url or None, "accessKey": row.access_key or None, "token": None}


def _check_address(url: str, closed: list[str]) -> None:
    """Refuse a URL early if the SSRF guard would block it during an order. Blocks."""
    with suppress(OSError, ValueError):
        if resolve_checked(urlsplit(url).hostname or "", partial(is_internal, cluster_networks=closed))[0]:
            return
    raise ApiError("InvalidOption", "this host is unknown, or only administrators may use its address", field="url")


def _create(call: Call, data: Input) -> Creation:
    environment_id, is_admin = environment_for_new(call), call.caller.kind == "admin"
    url = (data.get("url") or "").rstrip("/")

    async def check_and_seal(access: Access) -> AddDnsProvider:
        if url and data["driver"] == "powerdns" and not is_admin:
            await trio.to_thread.run_sync(_check_address, url, admin_only_networks(call.state))
        return AddDnsProvider(
            uuid=call.new_uuid(),
            environment_id=environment_id,
            name=data["name"].lower().removesuffix("."),
            driver=data["driver"],
            url=url,
            access_key=data.get("accessKey") or "",
            secret=await access.seal(environment_id, data["token"], dns_provider_purpose(data["driver"], url)),
            is_by_admin=is_admin,
        )

    return Creation(check_and_seal)


_text = partial(define, max_length=255, is_filter=False)
DNS_PROVIDER = Definition(
    id="dnsProvider",
    prefix="1dp",
    plural="dnsProviders",
    fields={
        **common_fields(("active", "removed"), writable=FieldFlag.READ_ONLY),
        "name": define(
            "string", CREATE | REQUIRED | UNIQUE, max_length=253, description="the zone, such as example.com"
        ),
        "driver": define("enum", CREATE | REQUIRED, options=get_args(DnsDriver)),
        "url": _text("string", CREATE | NULLABLE, description="the address of the API; only for `powerdns`"),
        "accessKey": _text("string", CREATE | NULLABLE, description="the id of the access key; only for `route53`"),
        "token": _text("password", CREATE | NULLABLE | REQUIRED, description="the API token, or the secret access key"),
    },
    acl={"admin": "crd", "owner": "crd", "project": "r"},
    keeps_admin_rights=True,
    access_hint="DNS providers are set up by the environment's owners and by administrators",
    rows=rows_of("dns_providers"),
    find=find_in("dns_providers"),
    may_see=may_see_owned,
    may_change=lambda call, row: call.caller.kind == "admin" or call.role == "owner",
    values=_values,
    create=_create,
    delete=lambda call, row: RemoveDnsProvider(id=row.id),
)
