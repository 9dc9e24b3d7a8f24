"""Corral's container action `lookup`: sends a DNS query as the container would, and reports each server's response."""

import base64
import binascii

import msgspec

from node.api.calls.call import Call
from node.api.definitions.definition import Action, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, REQUIRED
from node.http.server.errors import ApiError
from node.model import Container, State
from node.plan.host.isolation import NetworkPolicy, has_isolated_stacks
from node.plan.host.lookup import MAX_QUERY_BYTES, Lookup, LookupFailed
from node.plan.host.names import address_of
from node.runtime.checkpoints import off_loop
lazy from dns.foreign import answered_addresses

_TRIES = "the servers that were asked, in order: `server`, `milliseconds`, and `answer` in base64 or `error`"


class _Result(msgspec.Struct, frozen=True):
    lookup: Lookup
    blocked: dict[str, str]


def _find_blocked(state: State, row: Container, lookup: Lookup) -> dict[str, str]:
    """Return the addresses in the answer that the network policy closes to the container, each with the reason."""
    source = address_of(row, state)
    if source is None or row.launch.network_mode == "host" or not has_isolated_stacks(state, row.environment_id):
        return {}
    policy = NetworkPolicy(state, row.environment_id)
    targets = (address for each in lookup.tries for address in answered_addresses(each.answer))
    return {target: why for target in targets if (why := policy.why_blocked(source, target))}


def _values(call: Call, result: _Result) -> Values:
    row = result.lookup
    return {
        "blocked": result.blocked,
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


async def _look_up(call: Call, row: Container, data: Input) -> _Result:
    try:
        query = base64.b64decode(data["query"], validate=True)
    except binascii.Error, ValueError:
        raise ApiError("InvalidFormat", "expected a DNS message in base64", field="query") from None
    if not 12 < len(query) <= MAX_QUERY_BYTES:
        raise ApiError("InvalidFormat", f"expected a DNS message of at most {MAX_QUERY_BYTES} bytes", field="query")
    try:
        lookup = await call.node.lookups.ask(row, query)
    except LookupFailed as failed:
        raise ApiError("ServiceUnavailable", str(failed)) from None
    return _Result(lookup, await off_loop(lambda: _find_blocked(call.state, row, lookup)))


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
        "blocked": define(
            "map[string]", description="the addresses in the answer to which the container may not connect, and why"
        ),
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
