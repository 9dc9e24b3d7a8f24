"""API actions and types for the cluster's CA: its rotation, and readmission of hosts without a valid certificate.

Readmission gives such a host a new certificate: an administrator allows it with the action `readmit`, and root on that
host requests it with `rejoin`.
"""

import ssl
from typing import get_args

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Action, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED
from node.api.definitions.keys import url_for_hosts
from node.commands import ReadmitHost, RotateCa
from node.http.server.errors import ApiError
from node.model import CaPhase, Cluster
from node.plan.authority import advise_on_ca, describe_progress
from protocol.errors import ProtocolError
from protocol.join import decode_join_info

MAX_JOIN_INFO = 64 * 1024
"""Most characters in the `joinInfo` field of a `rejoin` request."""
MAX_HOSTS = 1000
"""Most hosts in the field `without` of a `rotateca` request; the rotation does not wait for these hosts."""


def authority_values(call: Call) -> Values | None:
    """Return the CA and the progress of its rotation; None unless the caller is an administrator."""
    if call.caller.kind != "admin":
        return None
    state, rotation = call.state, call.state.cluster.ca_rotation
    return {
        "type": "clusterAuthority",
        "advice": advise_on_ca(state, call.now),
        "certificate": ssl.DER_cert_to_PEM_cert(state.cluster.ca),
        "memberUrl": url_for_hosts(call),
        "phase": "done" if rotation is None else rotation.phase,
        "progress": describe_progress(state),
        "without": [format_id("host", each) for each in (() if rotation is None else rotation.without)],
    }


async def _rejoin(call: Call, row: Cluster, data: Input) -> Cluster:
    if call.node.rejoin is None:
        raise ApiError("ActionNotAvailable", "this node cannot rejoin while it runs like this")
    try:
        info = decode_join_info(data["joinInfo"].encode()) if data.get("joinInfo") else None
        await (call.node.rejoin(None, ()) if info is None else call.node.rejoin(info.ca, info.peers))
    except ProtocolError as error:
        raise ApiError("InvalidFormat", str(error), field="joinInfo") from None
    return row


_ACTIVE = frozenset({"active"})

AUTHORITY_ACTIONS = (
    Action(
        "rotateca",
        _ACTIVE,
        "rotateCaInput",
        "cluster",
        command=lambda call, row, data: RotateCa(without=tuple(data.get("without") or ())),
    ),
    Action("readmit", _ACTIVE, "readmitInput", "cluster", lambda call, row, data: ReadmitHost(id=data["hostId"])),
    Action("rejoin", _ACTIVE, "rejoinInput", "cluster", answer=_rejoin, local_only=True),
)
"""The CA's actions on the `cluster` resource."""
_INPUTS = {
    "rotateCaInput": {
        "without": define(
            "array[reference[host]]",
            CREATE | NULLABLE,
            max_items=MAX_HOSTS,
            description="the hosts that the rotation does not wait for",
        )
    },
    "readmitInput": {
        "hostId": define(
            "reference[host]",
            CREATE | REQUIRED,
            description="the host that may get a new certificate within the next hour",
        )
    },
    "rejoinInput": {
        "joinInfo": define(
            "string",
            CREATE | NULLABLE,
            max_length=MAX_JOIN_INFO,
            description="a member's response to `GET /v1/join`; this host then trusts the CA in it",
        )
    },
}
AUTHORITY = (
    *(
        Definition(id=name, plural=f"{name}s", fields=fields, acl={"admin": "c"}, keeps_admin_rights=True)
        for name, fields in _INPUTS.items()
    ),
    Definition(
        id="clusterAuthority",
        plural="clusterAuthorities",
        fields={
            "advice": define("array[string]", description="warnings about the CA, and what an administrator has to do"),
            "certificate": define("string", description="the certificate of the CA that currently signs, in PEM"),
            "memberUrl": define("string", description="the API URL at which a returning host reaches the cluster"),
            "phase": define(
                "enum",
                options=get_args(CaPhase),
                description="the phase of the latest CA rotation; `done` if there was none",
            ),
            "progress": define(
                "string", NULLABLE, description="the progress of the CA rotation, as text; null if none is under way"
            ),
            "without": define(
                "array[reference[host]]",
                description="the hosts that the latest rotation left out, and that have not returned",
            ),
        },
        acl={"admin": "", "project": ""},
    ),
)
"""The request types of AUTHORITY_ACTIONS, and the type that `authority_values` returns."""
