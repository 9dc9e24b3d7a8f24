"""The API resource `certificate`: a TLS certificate for services.

Its fields are parsed from the certificate; the private key is never returned.
"""

from datetime import UTC, datetime

import msgspec

from node.api.calls.access import Access
from node.api.calls.call import Call
from node.api.calls.times import format_time
from node.api.definitions.common import (
    MAP_STATES,
    account_of,
    common_fields,
    common_values,
    environment_for_new,
    find_in,
    may_see_owned,
    rows_of,
    text_or_keep,
)
from node.api.definitions.definition import Action, Creation, Deferred, Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UNIQUE, UPDATE
from node.api.derived.processes import start_states
from node.commands import AnyCommand, CreateCertificate, UpdateCertificate
from node.http.server.errors import ApiError
from node.model import Certificate, SealedSecret
from node.model.secret_purposes import certificate_purpose
from node.state.traffic.balancers import why_in_use
from node.state.traffic.certificates import names_served_with
lazy from node.capabilities.domains.certificates import (
    BadCertificate,
    check_chain,
    check_pair,
    describe,
    has_same_key,
    warnings_of,
    why_unfit,
)

NO_KEY = "its key is gone with the last host that could read it: set key again"
"""The message shown on a certificate whose encrypted private key no host can decrypt any more."""


def _values(call: Call, row: Certificate) -> Values:
    values = common_values(
        row, kind="certificate", owner=row.environment_id, state=row.state, message=_message(call, row)
    )
    values |= {"cert": row.cert, "certChain": row.chain, "key": None}
    try:
        parsed = describe(row.cert)
    except BadCertificate:
        return values  # Written by a later release with other rules.
    return {
        **values,
        "CN": parsed.common_name,
        "algorithm": parsed.algorithm,
        "certFingerprint": parsed.fingerprint,
        "expiresAt": _text(parsed.ends),
        "issuedAt": _text(parsed.begins),
        "issuer": parsed.issuer,
        "keySize": parsed.key_bits,
        "serialNumber": str(parsed.serial),
        "subjectAlternativeNames": list(parsed.names),
        "version": str(parsed.version),
    }


def _text(moment: datetime) -> str | None:
    return format_time(int(moment.timestamp() * 1000))


def _message(call: Call, row: Certificate) -> str | None:
    """Return warnings about a certificate."""
    if row.removed is not None:
        return None
    if row.secret is None:
        return NO_KEY
    try:
        return "; ".join(warnings_of(row.cert, row.chain, datetime.fromtimestamp(call.now / 1000, UTC))) or None
    except BadCertificate as error:
        return str(error)


def _create(call: Call, data: Input) -> Creation:
    cert, chain, key, uuid = data["cert"], data.get("certChain"), data["key"], call.new_uuid()
    environment_id = environment_for_new(call)
    try:
        check_pair(cert, key, chain)
    except BadCertificate as error:
        raise _refusal(error) from None

    async def seal(access: Access) -> AnyCommand:
        return CreateCertificate(
            uuid=uuid,
            environment_id=environment_id,
            name=data["name"],
            description=data.get("description"),
            cert=cert,
            chain=chain,
            secret=await access.seal(environment_id, key, certificate_purpose(uuid)),
        )

    return Creation(seal)


def _update(call: Call, row: Certificate, data: Input) -> AnyCommand | Deferred:
    """Update a certificate.  A new one must come with its private key, unless that is the stored key."""
    cert, key = data.get("cert") or row.cert, data.get("key")
    chain = data.get("certChain", row.chain)
    try:
        if key is not None:
            check_pair(cert, key, chain)
        elif not has_same_key(cert, row.cert):
            raise BadCertificate("key", "the new certificate is for another key than the one kept: send that key, too")
        else:
            check_chain(cert, chain)
    except BadCertificate as error:
        raise _refusal(error) from None
    for name in names_served_with(call.state.services, row):
        if why := why_unfit(cert, chain, name):
            raise ApiError("InvalidOption", why, field="cert")
    command = UpdateCertificate(
        id=row.id,
        name=data.get("name"),
        description=text_or_keep(data, "description"),
        cert=data.get("cert"),
        chain=text_or_keep(data, "certChain"),
    )
    if key is None:
        return command

    async def seal(access: Access) -> AnyCommand:
        secret: SealedSecret = await access.seal(row.environment_id, key, certificate_purpose(row.uuid))
        return msgspec.structs.replace(command, secret=secret)

    return seal


def _refusal(error: BadCertificate) -> ApiError:
    return ApiError("InvalidFormat", str(error), field=error.field)


def _remove(call: Call, row: Certificate, data: Input | None = None) -> AnyCommand:
    if (why := why_in_use(call.state.services, row)) is not None:
        raise ApiError("InvalidAction", why, status=405)
    return UpdateCertificate(id=row.id, state="removed")


CERTIFICATE = Definition(
    id="certificate",
    prefix="1c",
    plural="certificates",
    fields={
        **common_fields((*MAP_STATES, "updating-active")),
        **{
            name: define("string", is_filter=False)
            for name in (
                "CN", "algorithm", "certFingerprint", "expiresAt", "issuedAt", "issuer", "serialNumber", "version",
            )
        },
        "accountId": define("reference[account]", CREATE | NULLABLE, max_length=255, admin_create=True),
        "cert": define("string", CREATE | UPDATE | REQUIRED, max_length=65535, is_private=True),
        "certChain": define("string", CREATE | UPDATE | NULLABLE, max_length=65535, is_private=True),
        "key": define("string", CREATE | UPDATE | REQUIRED, max_length=65535, is_private=True),
        "keySize": define("int", is_filter=False),
        "name": define("string", CREATE | UPDATE | NULLABLE | REQUIRED | UNIQUE, max_length=255),
        "subjectAlternativeNames": define("array[string]"),
    },
    links=(Relationship("account", "project", account_of),),
    actions=(
        Action("update", start_states("certificate", "update"), output="certificate", command=_update),
        Action("remove", start_states("certificate", "remove"), output="certificate", command=_remove),
    ),
    acl={"admin": "crud", "project": "crud"},
    rows=rows_of("certificates"),
    find=find_in("certificates"),
    may_see=may_see_owned,
    values=_values,
    create=_create,
    update=_update,
    delete=_remove,
)  # fmt: skip
