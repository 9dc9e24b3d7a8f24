"""The API resource `setting`: a cluster-wide setting, with its value from the state or its default from here."""

import re
from dataclasses import replace

import msgspec

from node.api.calls.call import Call
from node.api.definitions.catalog import URL_SETTING, read_url_setting, write_url_setting
from node.api.definitions.definition import Creation, Deferred, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, UPDATE
from node.api.definitions.state_backups import check_backup_setting
from node.auth import password_rule
from node.capabilities.alerts import plan as alerts
from node.capabilities.logs import plan as kept_logs
from node.capabilities.state_backups import plan as backups
from node.commands import SetSetting
from node.http.server.errors import ApiError
from node.installation.container import IMAGE
from node.model.images import image_name_error
from node.plan import docker_access
from node.plan.leader import move_delay
from node.plan.leader.quotas import limits as quotas
from node.plan.proposed_domains import DEFAULT_SUFFIX, SUFFIX_SETTING, is_suffix
from node.state.rules.networks import ISOLATION_SETTING
from node.state.site_access import CREATORS, CREATORS_SETTING
from node.state.tables.accounts import ACCESS_MODE_SETTING, PROVIDER_SETTING, SECURITY_SETTING
from node.state.traffic.balancers import DEFAULT_BALANCER_IMAGE, IMAGE_SETTING
from node.state.traffic.certificates import CA_SETTING, DIRECTORY_SETTING, EMAIL_SETTING, LETS_ENCRYPT, OFF
from node.state.traffic.proxies import PROXIES_SETTING, parse_proxies
from node.state.volumes.mounts import SHARED_SETTING, is_folder
lazy from node.capabilities.domains.certificates import BadCertificate, describe

PLATFORMS = ("linux", "darwin", "windows")
"""The platforms of rancher-compose, as in the names of settings and in the paths of downloads."""
DOWNLOADS = "/rancher-compose"
"""The URL path for downloads of rancher-compose (node.api.downloads), unless a setting names another URL."""
HOST_IMAGE = "host.image"
"""The name of the setting for the Corral image in the command that the UI page "Add host" shows."""
DEFAULTS = {
    ACCESS_MODE_SETTING: "unrestricted",
    PROVIDER_SETTING: "",
    SECURITY_SETTING: "",
    CA_SETTING: "",
    DIRECTORY_SETTING: LETS_ENCRYPT,
    EMAIL_SETTING: "",
    alerts.SETTING: str(alerts.DEFAULT_DELAY),
    "api.host": "",
    "api.ui.index": "",
    **backups.DEFAULTS,
    URL_SETTING: "",
    "cattle.version": "",
    "docker.machine.version": "",
    SUFFIX_SETTING: DEFAULT_SUFFIX,
    "engine.install.url": "",
    CREATORS_SETTING: CREATORS[0],
    "help.enabled": "true",
    HOST_IMAGE: IMAGE,
    IMAGE_SETTING: DEFAULT_BALANCER_IMAGE,
    ISOLATION_SETTING: "false",
    docker_access.SETTING: docker_access.DEFAULT,
    **kept_logs.DEFAULTS,
    move_delay.SETTING: str(move_delay.DEFAULT),
    password_rule.SETTING: str(password_rule.DEFAULT_MIN_LENGTH),
    quotas.SETTING: str(quotas.DEFAULT_MIB),
    **{f"rancher.compose.{platform}.url": "" for platform in PLATFORMS},
    "rancher.compose.version": "v0.7.3",
    "rancher.server.image": "",
    SHARED_SETTING: "",
    PROXIES_SETTING: "",
    "vm.enabled": "false",
}
"""The default value of each known setting, by the setting's name."""
PUBLIC = frozenset({
    "api.host", "api.ui.index", "catalog.url", "cattle.version", "docker.machine.version", "engine.install.url",
    "help.enabled", "rancher.compose.darwin.url", "rancher.compose.linux.url", "rancher.compose.version",
    "rancher.compose.windows.url", "rancher.server.image", "vm.enabled", CREATORS_SETTING,
})  # fmt: skip
"""Settings that all callers may read."""
_OPTIONS = {CREATORS_SETTING: CREATORS, ISOLATION_SETTING: ("false", "true")}
"""The valid values of the settings that are a choice."""
_URL = re.compile(r"https?://[A-Za-z0-9_.:/\[\]-]+\Z")
"""A valid `api.host`.  The URL is part of the join command, so it must have no shell syntax."""
_IMAGE = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:/@-]*\Z")
_DIRECTORY = re.compile(r"https://[!-~]{1,400}\Z")
_EMAIL = re.compile(r"[^\s@,]{1,64}@[^\s@,]{1,255}\Z")
MAX_VALUE = 16 * 1024
"""Most characters in a setting's value; enough for a few certificates in `acme.ca`."""


class Setting(msgspec.Struct, frozen=True):
    """A reference to a setting, whose name is `id`.  The value is looked up when the setting is rendered."""

    id: str


def _rows(call: Call) -> list[Setting]:
    return [Setting(name) for name in sorted({*DEFAULTS, *call.state.settings})]


def _find(call: Call, text: str) -> Setting | None:
    name = text.removeprefix("1s!")
    return Setting(name) if name in DEFAULTS or name in call.state.settings else None


def _values(call: Call, row: Setting) -> Values:
    value = call.state.settings.get(row.id)
    if row.id == SECURITY_SETTING:
        value = "false" if call.state.cluster.open_access else "true"
    if row.id == URL_SETTING:
        value = read_url_setting(call.state) or None
    active = _default(call, row.id) if value is None else value
    return {
        "activeValue": active,
        "inDb": value is not None,
        "name": row.id,
        "source": "Default Settings" if value is None else "Database",
        "value": active,
    }


def _default(call: Call, name: str) -> str | None:
    platform = name.removeprefix("rancher.compose.").removesuffix(".url")
    return f"{call.urls.base}{DOWNLOADS}/{platform}" if platform in PLATFORMS else DEFAULTS.get(name)


def read_api_host(value: str) -> str | None:
    """Normalize a value of `api.host`, the cluster's public address, to a URL; None if it is empty or invalid."""
    text = value.rstrip("/")
    return url if _URL.match(url := text if "://" in text else f"http://{text}") else None


def _write(call: Call, name: str, value: str | None) -> SetSetting | Deferred:
    if value and name in _OPTIONS and value not in _OPTIONS[name]:
        raise ApiError("InvalidOption", f"{name} is {' or '.join(_OPTIONS[name])}", field="value")
    if value and name == PROXIES_SETTING:
        try:
            parse_proxies(value)
        except ValueError as error:
            raise ApiError("InvalidFormat", str(error), field="value") from None
    if value and name in kept_logs.DEFAULTS and kept_logs.parse_limit(value) is None:
        raise ApiError("InvalidFormat", f"{name} is a whole number from 0 to {kept_logs.MAX_SETTING}", field="value")
    return write_url_setting(call, value or "") if name == URL_SETTING else _set(name, value)


def _set(name: str, value: str | None) -> SetSetting:
    """Validate a setting and return its command; a value that would have no effect is refused."""
    if value and name == quotas.SETTING and quotas.read_mib(value) is None:
        raise ApiError("InvalidFormat", f"{name} is a whole number of MiB, such as {quotas.DEFAULT_MIB}", field="value")
    if value and name == move_delay.SETTING and move_delay.parse_move_delay(value) is None:
        raise ApiError(
            "InvalidFormat", f"{name} is a whole number from 0 to {move_delay.MAX_MOVE_DELAY}", field="value"
        )
    if value and name == alerts.SETTING and alerts.read_delay(value) is None:
        raise ApiError("InvalidFormat", f"{name} is a whole number from 1 to {alerts.MAX_DELAY}", field="value")
    if value and name == password_rule.SETTING and password_rule.read_length(value) is None:
        raise ApiError(
            "InvalidFormat", f"{name} is a whole number from 1 to {password_rule.MAX_MIN_LENGTH}", field="value"
        )
    if value and name == "api.host" and read_api_host(value) is None:
        raise ApiError("InvalidFormat", f"{name} is a plain URL, such as http://h1:8080", field="value")
    if value and name == HOST_IMAGE and not _IMAGE.match(value):
        raise ApiError("InvalidFormat", f"{name} is an image, such as registry.example.org/corral:1", field="value")
    if value and name == IMAGE_SETTING and (not _IMAGE.match(value) or image_name_error(value)):
        raise ApiError("InvalidFormat", f"{name} is an image, such as {DEFAULT_BALANCER_IMAGE}", field="value")
    if value and name == SHARED_SETTING and not all(is_folder(each.strip()) for each in value.split(",")):
        raise ApiError("InvalidFormat", f"{name} is a list of folders, such as /mnt/nfs,/srv/shared", field="value")
    if value:
        _check_domain_setting(name, value)
        check_backup_setting(name, value)
    return SetSetting(name=name, value=value)


def _check_domain_setting(name: str, value: str) -> None:
    if name == DIRECTORY_SETTING and value != OFF and not _DIRECTORY.match(value):
        raise ApiError("InvalidFormat", f"{name} is `{OFF}` or a URL, such as {LETS_ENCRYPT}", field="value")
    if name == EMAIL_SETTING and not _EMAIL.match(value):
        raise ApiError("InvalidFormat", f"{name} is one address, such as ops@example.org", field="value")
    if name == SUFFIX_SETTING and not is_suffix(value):
        raise ApiError("InvalidFormat", f"{name} is a name like apps.example.com or {DEFAULT_SUFFIX}", field="value")
    if name == CA_SETTING:
        try:
            describe(value)
        except BadCertificate:
            raise ApiError("InvalidFormat", f"{name} has certificates in PEM, and no key", field="value") from None


def _create(call: Call, data: Input) -> Creation:
    if not data.get("name"):
        raise ApiError("MissingRequired", "name is needed", field="name")
    return Creation(_write(call, data["name"], data.get("value") or ""), identity=f"1s!{data['name']}")


SETTING = Definition(
    id="setting",
    plural="settings",
    fields={
        "activeValue": define("string", is_filter=False),
        "id": define("int", NULLABLE),
        "inDb": define("boolean", is_filter=False, admin_only=True),
        "name": define("string", CREATE | NULLABLE, max_length=255, admin_create=True),
        "source": define("string", is_filter=False, admin_only=True),
        "value": define("string", CREATE | UPDATE | NULLABLE, max_length=MAX_VALUE, admin_create=True),
    },
    acl={"admin": "crud", "project": "r"},
    rows=_rows,
    find=_find,
    may_see=lambda call, row: call.caller.kind == "admin" or row.id in PUBLIC,
    values=_values,
    create=_create,
    update=lambda call, row, data: _write(call, row.id, data.get("value")),
    delete=lambda call, row: _write(call, row.id, None),
    identify=lambda row: f"1s!{row.id}",
    keeps_admin_rights=True,
    shown_as="activeSetting",
)

ACTIVE_SETTING = replace(
    SETTING,
    id="activeSetting",
    plural="activeSettings",
    fields={
        "activeValue": define("json", is_filter=False),
        "id": define("string"),
        "inDb": define("boolean", is_filter=False, admin_only=True),
        "name": define("string"),
        "source": define("string", is_filter=False, admin_only=True),
        "value": define("string", UPDATE),
    },
    acl={"admin": "rud", "project": "r"},
    create=None,
    shown_as=None,
)
"""The `type` that settings carry in responses, as in Rancher.  It serves the same resources as SETTING."""
