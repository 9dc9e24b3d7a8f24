"""The upgrade of Corral itself: actions and a field of the `cluster` resource, for administrators.

The new release is uploaded in parts, one archive for each architecture.  Hosts run its code as root, so an upload needs
credentials, and is refused over plain HTTP from another host.
"""

import base64
from collections.abc import Mapping
from typing import Any, get_args

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Action, Deferred, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED
from node.capabilities.self_upgrade.archive_store import UpgradeStore
from node.commands import FinishClusterUpgrade, RollBackClusterUpgrade, UpgradeCluster
from node.config import is_loopback
from node.http.server.errors import ApiError
from node.model import Cluster, ClusterUpgrade, ClusterUpgradeState, Host, HostUpgradeStatus
from node.plan.leader.self_upgrade import has_trouble

MAX_PART_CHARS = 768 * 1024
"""Most base64 characters in one uploaded part of the archive."""
MANUAL_UPGRADE_HINTS: Mapping[str, str] = {
    "deb": "it runs from the .deb: `apt install ./corral_*.deb` there, with the package of {release}",
    "image": "it runs from the image: `docker stop corral && docker rm corral`, then its `docker run` with {release}",
    "other": "the installer has not put Corral there: install {release} there, and restart the daemon",
}
"""Instructions for hosts that cannot upgrade themselves, by the way Corral was installed there."""


def upgrade_values(call: Call) -> Values | None:
    """Return the latest upgrade with all hosts, if there was one and the caller is an administrator."""
    upgrade = call.state.cluster.upgrade
    if upgrade is None or call.caller.kind != "admin":
        return None
    return {
        "type": "clusterUpgrade",
        "changesFormat": upgrade.changes_format,
        "digest": upgrade.release.archives[0].digest,
        "hosts": [_host_values(call, upgrade, host) for host in call.state.hosts.values() if host.removed is None],
        "message": upgrade.message or None,
        "number": upgrade.number,
        "state": upgrade.state,
        "version": upgrade.release.version,
    }


def _host_values(call: Call, upgrade: ClusterUpgrade, host: Host) -> Values:
    own, member = upgrade.of_host(host.id), call.members.get(host.node)
    status: str = own.status
    message, version = own.message, member.version if member is not None else host.facts.node_version or None
    has_target_version = version is not None and (version == upgrade.release.version) != upgrade.is_rollback
    if (
        status in ("waiting", "ready", "manual")
        and not upgrade.is_moving
        and has_target_version
        and _changes_version(upgrade)
    ):
        status, message = "done", ""  # It has joined later, or a person has upgraded it.
    elif status == "done" and upgrade.is_rollback and _had_version(upgrade, own.previous) and _changes_version(upgrade):
        status, message = "skipped", "it has no earlier release: `node upgrade ARCHIVE` with the others' brings it"
    elif status == "manual":
        release = "its previous release" if upgrade.is_rollback else f"release {upgrade.release.version}"
        message = MANUAL_UPGRADE_HINTS.get(message, MANUAL_UPGRADE_HINTS["other"]).format(release=release)
    elif status in ("waiting", "ready") and upgrade.changes_format and upgrade.may_finish:
        effect = "changes pause while it runs" if call.state.feature_level == upgrade.from_level else "it is read-only"
        status, message = "skipped", f"it was down or in trouble, and {effect}: run `node host add root@{host.name}`"
    elif status in ("waiting", "ready") and not upgrade.is_moving and upgrade.state != "failed":
        again = "node upgrade --rollback" if upgrade.is_rollback else "node upgrade ARCHIVE"
        status, message = "skipped", f"it was down, in trouble, or no member yet: run `{again}` again when it is well"
    elif status in ("waiting", "ready") and (not host.up or has_trouble(host, member)):
        message = "it is down or in trouble, and is left out if it stays so"
    return {
        "type": "hostUpgrade",
        "hostId": format_id("host", host.id),
        "hostName": host.name,
        "message": message or None,
        "status": status,
        "version": version,
    }


def _had_version(upgrade: ClusterUpgrade, release: str) -> bool:
    return release.startswith(f"{upgrade.release.version}-")


def _changes_version(upgrade: ClusterUpgrade) -> bool:
    """Whether the version tells which hosts have the release; two builds may have the same one."""
    return any(own.previous and not _had_version(upgrade, own.previous) for own in upgrade.hosts.values())


def _why_forbidden(call: Call, row: Cluster) -> str | None:
    if call.caller.is_unproven:
        return "hosts run this as root, so it needs an administrator's key even while access control is off"
    if not (call.caller.is_local or is_loopback(call.client) or call.urls.base.startswith("https:")):
        return "hosts run this as root, so it is not taken over plain HTTP: use https, or run this on a host"
    return None


def _archives(call: Call) -> UpgradeStore:
    if (upgrade := call.state.cluster.upgrade) is not None and upgrade.is_moving:
        raise ApiError("Conflict", f"the cluster is {upgrade.state}: `node upgrade` shows how far it is")
    return call.node.archives


async def _upload(call: Call, row: Cluster, data: Input) -> Cluster:
    try:
        part = base64.b64decode(data["data"], validate=True)
    except ValueError:
        raise ApiError("InvalidFormat", "data is not base64", field="data") from None
    await _archives(call).add(data["digest"], data["offset"], part)
    return row


def _upgrade(call: Call, row: Cluster, data: Input) -> Deferred:
    archives, digests = _archives(call), [data["digest"], *(data.get("otherDigests") or ())]

    async def command(access: Any) -> UpgradeCluster:
        return UpgradeCluster(release=await archives.complete(digests), source=call.consensus.node)

    return command


_ACTIVE = frozenset({"active"})
_DIGEST = define("string", CREATE | REQUIRED, max_length=64, description="the SHA-256 of the whole archive, in hex")

UPGRADE_ACTIONS = (
    Action("upload", _ACTIVE, input="archivePart", output="cluster", answer=_upload, why_forbidden=_why_forbidden),
    Action("upgrade", _ACTIVE, "clusterUpgradeInput", "cluster", command=_upgrade, why_forbidden=_why_forbidden),
    Action(
        "rollback",
        _ACTIVE,
        output="cluster",
        command=lambda call, row, data: RollBackClusterUpgrade(),
        when=lambda call, row: row.upgrade is not None and row.upgrade.may_roll_back(call.state.feature_level),
    ),
    Action(
        "finishupgrade",
        _ACTIVE,
        output="cluster",
        command=lambda call, row, data: FinishClusterUpgrade(),
        when=lambda call, row: row.upgrade is not None and row.upgrade.may_finish,
    ),
)
"""The `cluster` actions that upgrade Corral.

`upload` sends one part of an archive, and `upgrade` then starts the upgrade.  `rollback` returns to the
previous release.  `finishupgrade` confirms the upgrade, after which no rollback is possible.
"""
CLUSTER_UPGRADES = (
    Definition(
        id="archivePart",
        plural="archiveParts",
        fields={
            "data": define(
                "string",
                CREATE | REQUIRED,
                max_length=MAX_PART_CHARS,
                is_private=True,
                description="this part of the archive, in base64",
            ),
            "digest": _DIGEST,
            "offset": define(
                "int",
                CREATE,
                default=0,
                min=0,
                description="the part's position in the archive, in bytes; send all parts to one host, in order",
            ),
        },
        acl={"admin": "c"},
        keeps_admin_rights=True,
    ),
    Definition(
        id="clusterUpgradeInput",
        plural="clusterUpgradeInputs",
        fields={
            "digest": _DIGEST,
            "otherDigests": define(
                "array[string]", CREATE | NULLABLE, description="those of the archives for further architectures"
            ),
        },
        acl={"admin": "c"},
        keeps_admin_rights=True,
    ),
    Definition(
        id="clusterUpgrade",
        plural="clusterUpgrades",
        fields={
            "changesFormat": define(
                "boolean", description="whether changes pause during the upgrade, which then finishes by itself"
            ),
            "digest": define("string", description="the SHA-256 of the first archive"),
            "hosts": define("array[hostUpgrade]"),
            "message": define("string", NULLABLE, description="why the upgrade failed"),
            "number": define("int", description="a counter that rises with each upgrade and each rollback"),
            "state": define(
                "enum",
                options=get_args(ClusterUpgradeState),
                description="the state of the upgrade; `upgraded` can still be rolled back, `finished` cannot",
            ),
            "version": define("string", description="the new release"),
        },
        acl={"admin": "", "project": ""},
    ),
    Definition(
        id="hostUpgrade",
        plural="hostUpgrades",
        fields={
            "hostId": define("reference[host]"),
            "hostName": define("string"),
            "message": define("string", NULLABLE, description="what has gone wrong, or what a person has to do"),
            "status": define(
                "enum",
                options=(*get_args(HostUpgradeStatus), "skipped"),
                description=(
                    "the host's progress; `ready`: installed, not restarted yet; `manual`: a person must upgrade it"
                ),
            ),
            "version": define("string", NULLABLE, description="the release that the host runs"),
        },
        acl={"admin": "", "project": ""},
    ),
)
"""The request and response types of UPGRADE_ACTIONS."""
