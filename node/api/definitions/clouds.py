"""The API resources `machine` and `cloudProvider`, with which administrators provision hosts (docs/guides/clouds.md).

Cloud credentials ("keys") are tested before they are stored: with wrong ones a machine could never be removed.
"""

import shlex
from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

import msgspec

from node.api.calls.access import Access
from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.common import (
    MACHINE_STATES,
    common_fields,
    common_values,
    environment_for_new,
    find_in,
    rows_of,
    unavailable_actions,
)
from node.api.definitions.definition import (
    Action,
    Creation,
    Deferred,
    Definition,
    Field,
    Input,
    Relationship,
    Values,
    define,
)
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UPDATE
from node.api.definitions.host_roles import NEW_HOSTS_ROLE, joins_as_worker, role_name
from node.api.definitions.keys import url_for_hosts
from node.capabilities.clouds.cloud import DRIVERS, Cloud, CloudError, CloudSettings, Offers
from node.commands import AnyCommand, CreateMachine, RemoveMachine, SetMachineKeys
from node.config import is_loopback
from node.http.server.errors import ApiError
from node.installation.archives import own_digest
from node.membership.join_script.user_data import labels_text
from node.model import CloudMachine, SealedSecret, host_of_node
from node.model.secret_purposes import cloud_purpose
from node.plan.api_names import api_names
from node.state.tables.clouds import host_of_machine
from protocol.join import JoinLabels

MAX_LABEL_CHARS = 4096
"""Most characters of all labels together, shell-quoted: EC2 takes 16 KB of user data."""
_ENGINE = "Docker is installed from the image's distribution, with its defaults"
_CONFIGS = {f"{driver}Config": driver for driver in DRIVERS}
_LIVE = frozenset({"creating", "bootstrapping", "active", "error"})


def _driver_config(data: Input) -> tuple[str, Input]:
    """Return the driver, and those of its settings that are not empty."""
    named = [name for name in _CONFIGS if data.get(name) is not None]
    if len(named) != 1:
        raise ApiError("MissingRequired", f"give exactly one of {', '.join(_CONFIGS)}", field="driver")
    return _CONFIGS[named[0]], {name: value for name, value in data[named[0]].items() if value not in (None, "")}


def _account_of(call: Call, driver: str, row: CloudMachine) -> Input:
    """Return a machine's credentials, with the settings that determine where they are sent."""
    if row.driver != driver:
        raise ApiError("InvalidReference", f"{row.name} is at {row.driver}, not at {driver}", field="keysFrom")
    try:
        settings = call.node.clouds.settings_of(row)
    except CloudError as error:
        raise ApiError("Conflict", f"{row.name}: {error}") from None
    return {
        each.encode_name: getattr(settings, each.name)
        for each in msgspec.structs.fields(settings)
        if each.required or each.encode_name in settings.KEYS or each.name.endswith("endpoint")
    }


def _settings(driver: str, given: Input) -> CloudSettings:
    kind = DRIVERS[driver][0]
    for each in msgspec.structs.fields(kind):
        if each.required and each.encode_name not in given:
            raise ApiError("MissingRequired", f"{driver}Config needs {each.encode_name}", field=each.encode_name)
    return msgspec.convert(given, kind)


def _read(call: Call, data: Input) -> tuple[str, CloudSettings]:
    driver, given = _driver_config(data)
    if data.get("keysFrom") is not None:
        row = call.state.machines[data["keysFrom"]]
        account = _account_of(call, driver, row)
        for name in sorted(account.keys() & given.keys() - set(DRIVERS[driver][0].KEYS)):
            if given[name] != account[name]:
                raise ApiError("InvalidOption", f"the keys of {row.name} are for another {name}: give keys", field=name)
        given |= account
    return driver, _settings(driver, given)


async def _call_cloud[T](call: Call, driver: str, settings: CloudSettings, operation: Callable[[Cloud], T]) -> T:
    try:
        answer: T = await call.node.clouds.ask(driver, settings, operation)
    except CloudError as error:
        raise ApiError("InvalidOption", f"{driver}: {error}", field=f"{driver}Config") from None
    return answer


async def _seal(call: Call, driver: str, settings: CloudSettings) -> tuple[Input, SealedSecret]:
    """Return the settings without the credentials, and the sealed credentials."""
    public: Input = msgspec.to_builtins(settings)
    keys = msgspec.json.encode({name: public.pop(name) for name in settings.KEYS}).decode()
    return public, await call.node.cluster_secrets.seal(keys, cloud_purpose(driver, public))


def _join_url(call: Call) -> str:
    url = url_for_hosts(call)
    if (host := urlsplit(url).hostname or "") == "localhost" or is_loopback(host):
        advice = "`node setting set api.host URL` names an address that it can reach"
        raise ApiError("Conflict", f"no machine in a cloud can join through {url}: {advice}")
    if call.state.cluster.overlay_mode == "vxlan":
        raise ApiError("Conflict", "a vxlan overlay is not encrypted: add hosts of its own network, with --user-data")
    return _with_tls(call, url)


def _with_tls(call: Call, url: str) -> str:
    """Return `url` with https if it leads straight to this node, since the machine sends its token in a path."""
    asked, host = urlsplit(url), host_of_node(call.state, call.consensus.node)
    if host is None or call.node.has_own_certificate or asked.port != host.api_port:
        return url
    return asked._replace(scheme="https").geturl() if asked.hostname in api_names(call.state, host) else url


def _labels(data: Input) -> dict[str, str]:
    """Return validated host labels; the provider or the join would only refuse them once the machine costs money."""
    try:
        labels: dict[str, str] = msgspec.convert(data.get("labels") or {}, JoinLabels)
    except msgspec.ValidationError as error:
        raise ApiError("InvalidFormat", f"no host can join with these labels: {error}", field="labels") from None
    text = shlex.quote(labels_text(labels))
    if len(text) > MAX_LABEL_CHARS or not (text.isascii() and text.isprintable()):
        raise ApiError("InvalidFormat", f"labels have up to {MAX_LABEL_CHARS} ASCII characters in all", field="labels")
    if any(not key or "=" in key for key in labels):
        raise ApiError("InvalidFormat", "the names of labels are not empty, and have no =", field="labels")
    return labels


def _create(call: Call, data: Input) -> Creation:
    (driver, settings), url, uuid = _read(call, data), _join_url(call), call.new_uuid()
    labels = _labels(data)

    async def make_command(access: Access) -> AnyCommand:
        await _call_cloud(call, driver, settings, lambda cloud: cloud.find(uuid))
        public, secret = await _seal(call, driver, settings)
        return CreateMachine(
            uuid=uuid,
            name=data["name"],
            description=data.get("description"),
            host_environment_id=environment_for_new(call),
            driver=driver,
            settings=public,
            secret=secret,
            labels=labels,
            open_ports=tuple(data.get("openPorts") or ()),
            join_url=url,
            archive_digest=await call.node.offload(own_digest),
            is_worker=joins_as_worker(data, environment_for_new(call)),
        )

    return Creation(make_command)


def _update(call: Call, row: CloudMachine, data: Input) -> AnyCommand | Deferred:
    """Replace a machine's credentials.  Those of another account are refused: they would report it as destroyed."""
    given = data.get(f"{row.driver}Config") or {}
    keys = {name: given[name] for name in DRIVERS[row.driver][0].KEYS if given.get(name)}
    if not keys and row.secret is not None:
        return SetMachineKeys(id=row.id, secret=row.secret)
    settings = _settings(row.driver, row.settings | keys)

    async def replace_keys(access: Access) -> AnyCommand:
        if not await _call_cloud(call, row.driver, settings, lambda cloud: cloud.find(row.uuid)) and row.instance:
            advice = f"if it is gone, use `node host rm {row.name} --keep-machine`"
            raise ApiError("Conflict", f"these keys do not see instance {row.instance.id}: {advice}")
        return SetMachineKeys(id=row.id, secret=(await _seal(call, row.driver, settings))[1])

    return replace_keys


def _remove(call: Call, row: CloudMachine, data: Input | None = None) -> AnyCommand:
    return RemoveMachine(id=row.id)


def _values(call: Call, row: CloudMachine) -> Values:
    host, found, message = host_of_machine(call.state, row), row.instance, row.message
    if not message and row.state == "removing" and call.now < row.quiet_after:
        message = f"an instance may still appear: looking for {(row.quiet_after - call.now) // 60_000 + 1} more min"
    failed = row.state == "error"
    return {
        **common_values(
            row, kind="machine", owner=row.host_environment_id, state=row.state, message=message, failed=failed
        ),
        f"{row.driver}Config": dict(row.settings),
        "driver": row.driver,
        "externalId": found and found.id,
        "hostId": host and format_id("host", host.id),
        "joinUrl": row.join_url,
        "labels": row.labels,
        "openPorts": list(row.open_ports),
        "privateAddress": (found and found.private_address) or None,
        "publicAddress": (found and found.public_address) or None,
        "role": role_name((host or row).is_worker),
    }


def _config(driver: str) -> Definition:
    kind, fields = DRIVERS[driver][0], dict[str, Field]()
    for each in msgspec.structs.fields(kind):
        type_ = "password" if each.encode_name in kind.KEYS else "boolean" if each.type is bool else "string"
        default, needed = (None, "needed, unless `keysFrom` is given") if each.required else (each.default, None)
        longest = {"password": 4096, "string": 1024}.get(type_)
        fields[each.encode_name] = define(
            type_, CREATE | NULLABLE, default=default or None, max_length=longest, description=needed
        )
    fields |= {name: define("string", CREATE | NULLABLE, later=why) for name, why in kind.REFUSED.items()}
    return Definition(
        id=f"{driver}Config", plural=f"{driver}Configs", fields=fields, acl={"admin": ""}, keeps_admin_rights=True
    )


async def _offers(call: Call, driver: str, data: Input) -> Offers:
    config = f"{driver}Config"
    _, settings = _read(call, {"keysFrom": data.get("keysFrom"), config: data.get(config) or {}})
    return await _call_cloud(call, driver, settings, lambda cloud: cloud.offers())


def _hosts(call: Call, row: CloudMachine) -> list[Any]:
    return list(filter(None, [host_of_machine(call.state, row)]))


_KEYS_FROM = define(
    "reference[machine]",
    CREATE | NULLABLE,
    is_filter=False,
    description="an existing machine whose cloud credentials to reuse",
)
MACHINE = Definition(
    id="machine",
    prefix="1mc",
    plural="machines",
    fields={
        **common_fields(MACHINE_STATES, writable=CREATE),
        "name": define("string", CREATE | REQUIRED, min_length=1, max_length=63, valid_chars="a-zA-Z0-9-"),
        **{name: define(name, CREATE | UPDATE | NULLABLE, is_filter=False) for name in _CONFIGS},
        **{
            name: define("string", CREATE | NULLABLE, is_filter=False, later=_ENGINE)
            for name in (
                "authCertificateAuthority",
                "authKey",
                "dockerVersion",
                "engineInstallUrl",
                "engineStorageDriver",
            )
        },
        **{
            name: define("map[string]", CREATE | NULLABLE, later=_ENGINE)
            for name in ("engineEnv", "engineLabel", "engineOpt")
        },
        "engineInsecureRegistry": define("array[string]", CREATE | NULLABLE, later=_ENGINE),
        "engineRegistryMirror": define("array[string]", CREATE | NULLABLE, later=_ENGINE),
        "driver": define("string", NULLABLE, max_length=128),
        "externalId": define("string", NULLABLE, max_length=128, description="the provider's id of the instance"),
        "hostId": define("reference[host]", NULLABLE),
        "joinUrl": define("string", description="the API URL through which the machine joins the cluster"),
        "keysFrom": _KEYS_FROM,
        "labels": define("map[string]", CREATE | NULLABLE, description="the labels that the machine's host gets"),
        "openPorts": define(
            "array[int]",
            CREATE | NULLABLE,
            min=1,
            max=65535,
            max_items=32,
            description="the TCP ports to open, in addition to Corral's own",
        ),
        "privateAddress": define("string", NULLABLE),
        "publicAddress": define("string", NULLABLE),
        "role": NEW_HOSTS_ROLE,
    },
    links=(
        Relationship("account", "project", lambda call, row: call.state.environments.get(row.host_environment_id)),
        Relationship("hosts", "host", _hosts, many=True),
    ),
    actions=(
        Action("update", _LIVE | {"removing"}, output="machine", command=_update),
        Action("remove", _LIVE, output="machine", command=_remove),
        Action(
            "forget",
            _LIVE | {"removing"},
            output="machine",
            command=lambda call, row, data: RemoveMachine(id=row.id, keeps_instance=True),
        ),
        *unavailable_actions("physicalHost", "the leader takes these steps", "bootstrap", "create", "error"),
    ),
    # Rancher's command line and pages list machines for everybody.  Only administrators find any.
    acl={"admin": "crud", "project": "r"},
    keeps_admin_rights=True,
    rows=rows_of("machines"),
    find=find_in("machines"),
    may_see=lambda call, row: call.caller.kind == "admin" and call.owns(row.host_environment_id),
    values=_values,
    create=_create,
    update=_update,
    delete=_remove,
)
"""A virtual machine that Corral creates at a cloud provider, and that then joins as a host."""
MACHINES = (
    MACHINE,
    *map(_config, DRIVERS),
    Definition(
        id="cloudProvider",
        plural="cloudProviders",
        fields={"id": define("string"), "name": define("string")},
        actions=(
            Action("offers", frozenset({"active"}), "cloudOffersInput", "cloudOffers", answer=_offers, status=200),
        ),
        acl={"admin": "r"},
        keeps_admin_rights=True,
        rows=lambda call: list(DRIVERS),
        find=lambda call, text: text if text in DRIVERS else None,
        identify=str,
        values=lambda call, row: {"name": row},
    ),
    Definition(
        id="cloudOffersInput",
        plural="cloudOffersInputs",
        fields={**{name: define(name, CREATE | NULLABLE) for name in _CONFIGS}, "keysFrom": _KEYS_FROM},
        acl={"admin": ""},
        keeps_admin_rights=True,
    ),
    Definition(
        id="cloudOffers",
        plural="cloudOffers",
        fields=dict.fromkeys(
            ("regions", "sizes", "images"),
            define("array[json]", description="the provider's offers, each with `id` and `description`"),
        ),
        acl={"admin": ""},
        keeps_admin_rights=True,
        values=lambda call, row: msgspec.to_builtins(row),
        is_ephemeral=True,
    ),
)
"""All API types of this module, including one type of settings per cloud provider."""
