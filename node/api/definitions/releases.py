"""The API of releases: the entries of a stack's link `releases`, and its action `restorerelease`."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, get_args

from msgspec.structs import replace

from node import commands as c
from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE
from node.capabilities.redeploys.rollbacks import StackView, plan_rollback, rollback_target
from node.compose.project import HASH
from node.http.server.errors import ApiError
from node.model import Release, ReleasedService, ReleaseState, Service, Stack
from node.state.launch_history import version_numbered
from node.state.tables.releases import differing_fields, latest_number, snapshot_service
from node.state.units import launches_of
from node.state.volumes.aliases import aliases_in
from node.state.volumes.kept_data import data_name

RELEASE_KEY = define(
    "string",
    CREATE | NULLABLE,
    max_length=64,
    valid_chars="a-zA-Z0-9-",
    description="a unique identifier of your choice, by which you find the release in the stack's `releases`",
)
PATIENCE = define(
    "int",
    CREATE | NULLABLE,
    min=0,
    max=86_400,
    description="seconds for which the release may make no progress, as when no host has room, before it can fail",
)


class ReleaseRow(NamedTuple):
    """A release with its stack."""

    stack: Stack
    release: Release


def release_summary(release: Release) -> Values:
    """Return the fields of a release that its stack shows too."""
    return {
        "number": release.number,
        "keepsOld": release.awaits_confirmation,
        "key": release.key or None,
        "state": release.state,
        "message": release.message or None,
    }


def _values(call: Call, row: ReleaseRow) -> Values:
    stack, release = row
    earlier = next((each.services for each in stack.good_releases if each.number < release.number), ())
    before, names = {each.id: each for each in earlier}, {each.name for each in release.services}
    changes = (_describe_change(call, before.get(each.id), each) for each in release.services)
    return release_summary(release) | {
        "author": release.who or None,
        "changes": [*filter(None, changes), *(f"{each.name}: stopped" for each in earlier if each.name not in names)],
        "commit": release.commit or None,
        "commitAuthor": release.commit_author or None,
        "commitSubject": release.commit_subject or None,
        "created": release.began,
        "heldBack": list(release.held_back),
        "log": list(release.log),
        "restores": release.restores or None,
        "services": [_service_values(call.state.services.get(each.id), each) for each in release.services],
    }


def _service_values(row: Service | None, released: ReleasedService) -> Values:
    return {
        "id": format_id("service", released.id),
        "name": released.name,
        "version": released.version,
        "images": released.images,
        "secrets": list(released.secrets),
        "drift": [] if row is None else differing_fields(released, snapshot_service(row, {})),
    }


def _describe_change(call: Call, old: ReleasedService | None, new: ReleasedService) -> str:
    """Name what a release has changed in a service.  The values of settings are left out, as they may be passwords."""
    if old is None:
        return f"{new.name}: started"
    parts = [
        f"image {name}"
        for name, digest in new.images.items()
        if name not in old.images or digest not in ("", old.images[name])
    ]
    for name in differing_fields(old, new):
        if name == "version":
            parts += _launch_changes(call.state.services.get(new.id), old.version, new.version)
        else:
            parts.append(f"scale {old.settings.scale} → {new.settings.scale}" if name == "scale" else name)
    return f"{new.name}: {', '.join(dict.fromkeys(parts))}" if parts else ""


def _launch_changes(row: Service | None, *numbers: int) -> Iterator[str]:
    old, new = (row and version_numbered(row, each) for each in numbers)
    if old is None or new is None:
        yield "containers"
        return
    for pair in zip(launches_of(old.launch, old.sidekicks), launches_of(new.launch, new.sidekicks), strict=False):
        one, other = (replace(each, image_uuid="", labels=each.labels | {HASH: ""}) for each in pair)
        names = (name for name in one.__struct_fields__ if getattr(one, name) != getattr(other, name))
        yield from ("files or secrets" if name == "secrets" else name.replace("_", " ") for name in names)


def _data_refusal(view: StackView, target: Release, unmounts: Mapping[str, Sequence[str]]) -> ApiError:
    aliases = aliases_in(view.state, view.stack.environment_id)
    names = {name: [data_name(each, aliases) for each in lost] for name, lost in unmounts.items()}
    losses = (f"starts {name} without what it has written to {', '.join(own)}" for name, own in names.items())
    extra = {"release": target.number, "missing": sorted({each for own in names.values() for each in own})}
    return ApiError("Conflict", f"release {target.number} {', and '.join(losses)}", field="abandonData", extra=extra)


def restore(call: Call, stack: Stack, data: Input) -> c.DeployRelease:
    """Return the command of the action `restorerelease`: a new release with the configuration of an earlier one."""
    view, number = StackView(call.state, stack), data.get("number")
    named = (each for each in stack.good_releases if each.number == number)
    if (target := rollback_target(view) if number is None else next(named, None)) is None:
        which = "earlier release" if number is None else f"release {number}"
        why = "".join(f" ({each.message or each.state})" for each in stack.releases if each.number == number)
        detail = f"stack {stack.name} has no {which} to go back to{why}: see `node stack releases {stack.name}`"
        raise ApiError("Conflict", detail, field="number")
    plan = plan_rollback(
        view, target, None, downgrades=bool(data.get("downgrade")), given_up=data.get("abandonData") or ()
    )
    if plan.obstacles:
        detail = f"release {target.number} cannot be restored, since {'; '.join(plan.obstacles[:5])}"
        raise ApiError("Conflict", f"{detail}: deploy its files instead")
    if plan.unmounts:
        raise _data_refusal(view, target, plan.unmounts)
    risks = []
    if plan.kept:
        risks.append(
            f"gives {', '.join(plan.kept)} an image that is not the last to have run on the data, and that may fail to"
            " read it or damage it"
        )
    extra = {"release": target.number, "risksData": bool(risks)}
    if plan.lifted and not data.get("downgrade"):
        risks.append(f"removes the restriction {', '.join(plan.lifted)}")
    if plan.unpinned and not data.get("downgrade"):
        risks.append(f"cannot restore every image: {'; '.join(plan.unpinned[:5])}")
    if risks:
        detail = f"release {target.number} {', and '.join(risks)}"
        raise ApiError("Conflict", detail, field="downgrade", extra=extra)
    return c.DeployRelease(
        id=stack.id,
        key=data.get("key") or call.new_uuid(),
        commit=target.commit,
        commit_author=target.commit_author,
        commit_subject=target.commit_subject,
        changes=tuple(plan.changes),
        restores=target.number,
        patience_ms=1000 * (data.get("timeout") or 0),
        after=latest_number(stack),
    )


_SUMMARY_FIELDS = {
    "keepsOld": define("boolean", description="whether its upgrades wait for `finishupgrade` or `rollback`"),
    "key": define("string", NULLABLE, description="null if it only records changes that were made without a release"),
    "message": define("string", NULLABLE, description="why it has not succeeded, or a warning if it has"),
    "number": define("int"),
    "state": define("enum", options=get_args(ReleaseState)),
}
RELEASES = (
    Definition(
        id="releaseSummary", plural="releaseSummaries", fields=_SUMMARY_FIELDS, acl={"admin": "", "project": ""}
    ),
    Definition(
        id="release",
        plural="releases",
        fields={
            **_SUMMARY_FIELDS,
            "author": define("string", NULLABLE),
            "changes": define("array[string]", description="how it differs from the last good release before it"),
            "commit": define("string", NULLABLE),
            "commitAuthor": define("string", NULLABLE, description="known only if the stack follows a branch"),
            "commitSubject": define("string", NULLABLE, description="known only if the stack follows a branch"),
            "created": define("date"),
            "heldBack": define(
                "array[string]", description="the services that the automatic rollback has spared because of their data"
            ),
            "log": define("array[string]", is_private=True, description="the last output of the failed container"),
            "restores": define("int", NULLABLE, description="the number of the release to which it rolls back"),
            "services": define(
                "array[json]",
                description="`id`, `name`, `version`, `images`, `secrets`, and in `drift` what differs now",
            ),
        },
        acl={"admin": "", "project": ""},
        identify=lambda row: None,
        values=_values,
        is_ephemeral=True,
    ),
    Definition(
        id="restoreReleaseInput",
        plural="restoreReleaseInputs",
        fields={
            "abandonData": define(
                "array[string]",
                CREATE | NULLABLE,
                description="the volumes and paths that services may lose; a refusal lists them in `missing`",
            ),
            "downgrade": define(
                "boolean",
                CREATE,
                description=(
                    "whether earlier images may run on data that later ones have used, domains may lose restrictions,"
                    " and scheduled jobs may keep later builds"
                ),
            ),
            "key": RELEASE_KEY,
            "number": define("int", CREATE | NULLABLE, min=1, description="by default the release that served last"),
            "timeout": PATIENCE,
        },
        acl={"admin": "c", "project": "c"},
    ),
)
"""The request and response types of releases."""
