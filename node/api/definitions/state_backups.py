"""Backups of the cluster state: actions and fields of the `cluster` resource, for administrators.

A backup contains every key of the cluster, so it is always encrypted.  A passphrase from another host is refused over
plain HTTP, where an eavesdropper would get both passphrase and file.  A restored cluster is paused, and touches no
container until the action `resume`.
"""

from typing import Any

from node.api.calls.access import Access
from node.api.calls.call import Call
from node.api.calls.times import format_time
from node.api.definitions.definition import Action, Deferred, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE
from node.capabilities.state_backups.file import BackupError, read_recipient
from node.capabilities.state_backups.plan import FORMATS, RECIPIENT, file_name
from node.commands import AnyCommand, ResumeCluster
from node.config import is_loopback
from node.http.server.errors import ApiError
from node.http.server.messages import Response
from node.model import Cluster

_ACTIVE = frozenset({"active"})


def backup_values(call: Call) -> Values:
    """Return the fields `paused` and `backups` of `cluster`; `backups` is None except for administrators."""
    cluster = call.state.cluster
    listed = [
        {
            "type": "stateBackup",
            "bytes": each.size_bytes,
            "created": format_time(each.at),
            "createdTS": each.at,
            "hostName": each.host,
            "place": each.place or None,
            "problem": each.problem or None,
        }
        for each in cluster.backups
    ]
    return {"backups": listed if call.caller.kind == "admin" else None, "paused": cluster.is_paused}


def check_backup_setting(name: str, value: str) -> None:
    """Raise ApiError if `name` is a setting for scheduled backups and `value` is invalid for it."""
    if name in FORMATS and not FORMATS[name][0].fullmatch(value):
        raise ApiError("InvalidFormat", f"{name} is {FORMATS[name][1]}", field="value")
    try:
        if name == RECIPIENT:
            read_recipient(value)
    except BackupError as error:
        raise ApiError("InvalidFormat", str(error), field="value") from None


async def _download(call: Call, row: Cluster, data: Input) -> Response:
    backups, passphrase = call.node.backups, data.get("passphrase")
    if bool(passphrase) == bool(data.get("recipient")):
        raise ApiError("MissingRequired", "a backup needs either a passphrase or a recipient", field="recipient")
    if passphrase and not (call.caller.is_local or is_loopback(call.client) or call.urls.base.startswith("https:")):
        raise ApiError("Forbidden", "a passphrase is not taken over plain HTTP: use https, or `node backup create`")
    try:
        header, file = await backups.make(data.get("recipient") or "", passphrase or "")
    except BackupError as error:
        raise ApiError("InvalidFormat", str(error), field="passphrase" if passphrase else "recipient") from None
    if header.missing and not data.get("allowIncomplete"):
        raise ApiError("Conflict", header.problem, field="allowIncomplete")
    await backups.record("", len(file), header.problem)
    name = file_name(header.cluster, header.created, "manual-incomplete" if header.problem else "manual")
    disposition = ("Content-Disposition", f'attachment; filename="{name}"')
    return Response(
        200, file, (("Content-Type", "application/octet-stream"), disposition, ("Cache-Control", "no-store"))
    )


async def _preview(call: Call, row: Cluster, data: Input) -> Any:
    """Return what resuming a restored cluster would do."""
    return await call.node.restored.plan_resume(data.get("without") or ())


def _resume(call: Call, row: Cluster, data: Input) -> Deferred:
    """Resume a restored cluster, unless an old host is neither back nor off."""

    async def command(access: Access) -> AnyCommand:
        plan = await call.node.restored.plan_resume(data.get("without") or ())
        if plan.awaited:
            why = f"these hosts are neither back nor off, and may run the old cluster: {', '.join(plan.awaited)}"
            raise ApiError(
                "Conflict", f"{why}; `planresume` says why, and `without` names hosts that are off", field="without"
            )
        return ResumeCluster()

    return command


BACKUP_ACTIONS = (
    Action("backup", _ACTIVE, input="stateBackupInput", answer=_download),
    Action("planresume", _ACTIVE, "resumeInput", "resumePlan", answer=_preview, when=lambda call, row: row.is_paused),
    Action("resume", _ACTIVE, "resumeInput", "cluster", command=_resume, when=lambda call, row: row.is_paused),
)
"""The `cluster` actions for backups.

`backup` downloads an encrypted backup.  After a restore, `planresume` shows what resuming would do, and `resume` ends
the cluster's pause.
"""
STATE_BACKUPS = (
    Definition(
        id="stateBackupInput",
        plural="stateBackupInputs",
        fields={
            "allowIncomplete": define(
                "boolean",
                CREATE,
                default=False,
                description="whether to make the backup even if no host that holds one of the keys answers",
            ),
            "passphrase": define(
                "password",
                CREATE | NULLABLE,
                max_length=1024,
                description="the passphrase that encrypts the backup; accepted only over https or from the host itself",
            ),
            "recipient": define(
                "string",
                CREATE | NULLABLE,
                max_length=200,
                description="a public key from `node backup keygen` to encrypt with, instead of `passphrase`",
            ),
        },
        acl={"admin": "c"},
        keeps_admin_rights=True,
    ),
    Definition(
        id="stateBackup",
        plural="stateBackups",
        fields={
            "bytes": define("int"),
            "created": define("date"),
            "hostName": define("string", description="the host that made the backup"),
            "place": define("string", NULLABLE, description="where a scheduled backup was stored; null for a download"),
            "problem": define("string", NULLABLE, description="why the backup failed or is incomplete"),
        },
        acl={"admin": "", "project": ""},
    ),
    Definition(
        id="resumeInput",
        plural="resumeInputs",
        fields={
            "without": define(
                "array[string]",
                CREATE | NULLABLE,
                description="the names of kept hosts that are off; a host that answers is awaited even if named here",
            )
        },
        acl={"admin": "c"},
        keeps_admin_rights=True,
    ),
    Definition(
        id="resumePlan",
        plural="resumePlans",
        fields={
            "awaitedHosts": define("array[string]", description="the names of the hosts that prevent `resume`"),
            "effects": define("array[string]", description="what `resume` will do, a sentence each"),
        },
        acl={"admin": ""},
        values=lambda call, row: {"awaitedHosts": row.awaited, "effects": row.effects},
        keeps_admin_rights=True,
        is_ephemeral=True,
    ),
)
"""The request and response types for backups."""
