"""The API resource `externalService`: a DNS name for addresses or a host name outside the cluster."""

from dataclasses import replace

import msgspec

from node.api.calls.call import Call
from node.api.definitions.common import RowsOf, text_or_keep
from node.api.definitions.definition import Creation, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, UPDATE
from node.api.definitions.launch import health_check_of, health_values
from node.api.definitions.services import DNS_SERVICE, SERVICE, create_without_containers, find_of_kind
from node.commands import UpdateService
from node.model import ExternalTarget, Service
from node.state.traffic.external import MAX_EXTERNAL_ADDRESSES

_NO_TARGET = ExternalTarget()
_MISSING_FIELDS = ("assignServiceIpAddress", "retainIp", "selectorLink")


def _target_of(data: Input, before: ExternalTarget) -> ExternalTarget:
    """Return `before` updated with the fields in the request; null clears a field."""
    hostname = text_or_keep(data, "hostname")
    return ExternalTarget(
        addresses=tuple(data.get("externalIpAddresses", before.addresses) or ()),
        hostname=before.hostname if hostname is None else hostname,
        health_check=health_check_of(data["healthCheck"]) if "healthCheck" in data else before.health_check,
    )


def _create(call: Call, data: Input) -> Creation:
    return Creation(create_without_containers(call, data, "externalService", external=_target_of(data, _NO_TARGET)))


def _update(call: Call, row: Service, data: Input) -> UpdateService:
    assert SERVICE.update is not None
    command = SERVICE.update(call, row, data)
    assert isinstance(command, UpdateService)
    target = _target_of(data, row.external or _NO_TARGET)
    return command if target == row.external else msgspec.structs.replace(command, external=target)


def _values(call: Call, row: Service) -> Values:
    assert SERVICE.values is not None
    target = row.external or _NO_TARGET
    return {
        **SERVICE.values(call, row),
        "externalIpAddresses": list(target.addresses) or None,
        "healthCheck": target.health_check and health_values(target.health_check),
        "hostname": target.hostname or None,
    }


EXTERNAL_SERVICE = replace(
    DNS_SERVICE,
    id="externalService",
    plural="externalServices",
    fields={
        **{name: spec for name, spec in DNS_SERVICE.fields.items() if name not in _MISSING_FIELDS},
        "externalIpAddresses": define("array[string]", CREATE | UPDATE | NULLABLE, max_items=MAX_EXTERNAL_ADDRESSES),
        "healthCheck": define("instanceHealthCheck", CREATE | UPDATE | NULLABLE),
        "hostname": define("string", CREATE | UPDATE | NULLABLE, is_filter=False),
    },
    actions=tuple(
        replace(action, command=_update) if action.name == "update" else action for action in DNS_SERVICE.actions
    ),
    rows=RowsOf("services", lambda row: row.kind == "externalService"),
    find=find_of_kind("externalService"),
    values=_values,
    create=_create,
    update=_update,
)
