"""Corral's container action `lookup`: sends a DNS query as the container would, and reports each server's response."""

import base64
import binascii

from node.api.calls.call import Call
from node.api.definitions.definition import Action, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, REQUIRED
from node.http.server.errors import ApiError
from node.model import Container
from node.plan.host.lookup import MAX_QUERY_BYTES, Lookup, LookupFailed

_TRIES = "the servers that were asked, in order: `server`, `milliseconds`, and `answer` in base64 or `error`"


def _values(call: Call, row: Lookup) -> Values:
    return {
        "forwardsTo": list(row.forwards_to),
        "resolvConf": row.resolv_conf,
        "tries": [
            {
                "server": each.server,
                "milliseconds": round(each.seconds * 1000, 1),
                "answer": base64.b64encode(each.answer).decode() or None,
                "error": each.error or None,
            }
            for each in row.tries
        ],
    }


async def _look_up(call: Call, row: Container, data: Input) -> Lookup:
    try:
        query = base64.b64decode(data["query"], validate=True)
    except (binascii.Error, ValueError):
        raise ApiError("InvalidFormat", "expected a DNS message in base64", field="query") from None
    if not 12 < len(query) <= MAX_QUERY_BYTES:
        raise ApiError("InvalidFormat", f"expected a DNS message of at most {MAX_QUERY_BYTES} bytes", field="query")
    try:
        return await call.node.lookups.ask(row, query)
    except LookupFailed as failed:
        raise ApiError("ServiceUnavailable", str(failed)) from None


LOOKUP = Action(
    "lookup",
    frozenset({"running"}),
    input="dnsLookupInput",
    output="dnsLookup",
    answer=_look_up,
    when=lambda call, row: row.seen.external_id is not None and row.host_id is not None,
    status=200,
)
DNS_LOOKUP = Definition(
    id="dnsLookup",
    plural="dnsLookups",
    fields={
        "forwardsTo": define(
            "array[string]",
            description="the resolvers to which the container's host forwards names outside the cluster",
        ),
        "resolvConf": define("string", description="the container's /etc/resolv.conf"),
        "tries": define("array[json]", description=_TRIES),
    },
    acl={"admin": "", "project": ""},
    values=_values,
    is_ephemeral=True,
)
DNS_LOOKUP_INPUT = Definition(
    id="dnsLookupInput",
    plural="dnsLookupInputs",
    fields={
        "query": define("string", CREATE | REQUIRED, max_length=1024, description="the DNS query message, in base64")
    },
    acl={"admin": "c", "project": "c"},
)
