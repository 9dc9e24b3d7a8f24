"""Upgrades of services: the actions, and the `upgrade` field that shows what a rollback restores.

An in-service upgrade replaces a service's containers in batches; a to-service upgrade scales it down while another
service scales up.  A redeploy upgrades the services of a stack whose image tags now point to new images.
"""

from collections.abc import Callable, Collection

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Action, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE
from node.api.definitions.launch import (
    labels_of,
    launch_config_values,
    launch_of,
    sidekick_values,
    sidekicks_of,
    version_of,
)
from node.api.derived.builds import digest_values
from node.api.derived.processes import NO_WAY_BACK
from node.commands import (
    AnyCommand,
    CancelUpgrade,
    ContinueUpgrade,
    FinishUpgrade,
    RestartService,
    RollBackUpgrade,
    UpgradeService,
    UpgradeToService,
)
from node.http.server.errors import ApiError
from node.model import ImageBuild, LaunchVersion, Service, UsualPace
from node.state.launch_history import version_numbered
from node.state.service_kinds import runs_containers
from node.state.service_states import OPEN_UPGRADE_STATES, ServiceAction, may_upgrade, states_allowing


def upgrade_values(row: Service) -> Values | None:
    """Return the service's API field `upgrade`: the upgrade in progress, or else the last in-service upgrade."""
    upgrade, succession = row.upgrade, row.succession
    if succession is not None:
        to_service = {
            "batchSize": succession.batch_size,
            "finalScale": succession.final_scale,
            "intervalMillis": succession.interval_ms,
            "toServiceId": format_id("service", succession.service_id),
            "updateLinks": None,
        }
        return {"finished": False, "inServiceStrategy": None, "toServiceStrategy": to_service}
    if upgrade is None:
        return _finished_upgrade_values(row) if row.version_stamp else None
    version, previous = version_of(row.id, row.version_stamp), version_of(row.id, upgrade.previous_stamp)
    strategy = {
        "batchSize": upgrade.batch_size,
        "intervalMillis": upgrade.interval_ms,
        "launchConfig": launch_config_values(row.launch, version),
        "monitorMillis": upgrade.monitor_ms or None,
        "startTogether": upgrade.start_together,
        "newAfterIndex": upgrade.after,
        "newUntilIndex": upgrade.until,
        "previousImageDigests": digest_values(upgrade.previous_builds),
        "previousLaunchConfig": launch_config_values(upgrade.previous, previous),
        "previousSecondaryLaunchConfigs": sidekick_values(upgrade.previous_sidekicks, previous),
        "rollbackAfterMillis": upgrade.roll_back_after_ms,
        "secondaryLaunchConfigs": sidekick_values(row.sidekicks, version),
        "skipDependencies": list(row.skip_dependencies) or None,
        "startFirst": upgrade.start_first,
    }
    return {"finished": False, "inServiceStrategy": strategy, "toServiceStrategy": None}


def _finished_upgrade_values(row: Service) -> Values:
    """Derive the upgrade that led to the current version from the history, since the state drops its record."""
    version = version_of(row.id, row.version_stamp)
    previous = next((each for each in reversed(row.launch_history) if (each.until or 0) <= row.version_stamp), None)
    strategy = {
        **pace_values(row.pace or UsualPace()),
        "launchConfig": launch_config_values(row.launch, version),
        "previousLaunchConfig": previous and launch_config_values(previous.launch, None),
        "previousSecondaryLaunchConfigs": previous and sidekick_values(previous.sidekicks, None),
        "secondaryLaunchConfigs": sidekick_values(row.sidekicks, version),
    }
    return {"finished": True, "inServiceStrategy": strategy, "toServiceStrategy": None}


def upgrade_command(call: Call, row: Service, data: Input) -> UpgradeService | UpgradeToService:
    """Return the command for the action `upgrade` on the service `row`.

    If the request body `data` has a `toServiceStrategy`, the result is a to-service upgrade.  Otherwise `data` must
    have an `inServiceStrategy`.  Raises ApiError if a required field is missing.
    """
    to_service = data.get("toServiceStrategy")
    if to_service is not None:
        if to_service.get("toServiceId") is None:
            raise ApiError("MissingRequired", "an upgrade to another service needs its id", field="toServiceId")
        return UpgradeToService(
            id=row.id,
            to_id=to_service["toServiceId"],
            final_scale=to_service.get("finalScale") or 1,
            update_links=bool(to_service.get("updateLinks")),
            batch_size=to_service.get("batchSize") or 1,
            interval_ms=to_service.get("intervalMillis") or 2000,
        )
    strategy = data.get("inServiceStrategy")
    if strategy is None:
        raise ApiError("MissingRequired", "an upgrade needs an inServiceStrategy", field="inServiceStrategy")
    launch, sidekicks = strategy.get("launchConfig"), strategy.get("secondaryLaunchConfigs") or ()
    if launch is None and not sidekicks:
        raise ApiError("MissingRequired", "an upgrade needs a launchConfig with an imageUuid", field="launchConfig")
    convert = launch_of if runs_containers(row) else labels_of
    primary, changed = None if launch is None else convert(launch), sidekicks_of(sidekicks)
    sent = {each.image for each in (primary, *(each.launch for each in changed)) if each is not None}
    return UpgradeService(
        id=row.id,
        launch=primary or row.launch,
        sidekicks=changed,
        keeps_primary=primary is None,
        builds=_kept_builds(row, strategy.get("digestsOfVersion"), sent),
        batch_size=strategy.get("batchSize") or 1,
        interval_ms=strategy.get("intervalMillis") or 2000,
        start_first=bool(strategy.get("startFirst")),
        start_together=bool(strategy.get("startTogether")),
        roll_back_after_ms=strategy.get("rollbackAfterMillis"),
        monitor_ms=strategy.get("monitorMillis") or 0,
        abandon_data=tuple(strategy.get("abandonData") or ()),
        skip_dependencies=tuple(strategy.get("skipDependencies") or ()),
        if_launch_number=strategy.get("ifLaunchVersion"),
    )


def _kept_builds(row: Service, number: int | None, sent: Collection[str]) -> dict[str, ImageBuild]:
    """Return the builds of the version with this number; without one, those of the images that were not sent."""
    if number is None:
        return {image: build for image, build in row.builds.items() if image not in sent}
    version = version_numbered(row, number)
    if version is None:
        message = f"service {row.name} has no version {number}: see `node service history 1s{row.id}`"
        raise ApiError("InvalidReference", message, field="digestsOfVersion")
    return version.builds


def _restart(call: Call, row: Service, data: Input) -> RestartService:
    strategy = data.get("rollingRestartStrategy") or {}
    return RestartService(
        id=row.id, batch_size=strategy.get("batchSize") or 1, interval_ms=strategy.get("intervalMillis") or 2000
    )


def _rolling_action(name: ServiceAction, input: str, command: Callable[[Call, Service, Input], AnyCommand]) -> Action:
    """Define an action that replaces or restarts containers; without any, an upgrade changes the labels."""
    return Action(
        name,
        states_allowing(name) | (OPEN_UPGRADE_STATES if name == "upgrade" else frozenset()),
        input=input,
        output="service",
        command=command,
        when=lambda call, row: (name == "upgrade" or runs_containers(row)) and may_upgrade(row),
    )


def _transition_action(name: ServiceAction, command: Callable[..., AnyCommand]) -> Action:
    return Action(name, states_allowing(name), output="service", command=lambda call, row, data: command(id=row.id))


UPGRADE_ACTIONS = (
    _rolling_action("restart", "serviceRestart", _restart),
    _rolling_action("upgrade", "serviceUpgrade", upgrade_command),
    _transition_action("finishupgrade", FinishUpgrade),
    _transition_action("cancelupgrade", CancelUpgrade),
    _transition_action("continueupgrade", ContinueUpgrade),
    _transition_action("rollback", RollBackUpgrade),
    Action("cancelrollback", output="service", later=NO_WAY_BACK),
)


def _version_values(call: Call, row: LaunchVersion) -> Values:
    return {
        "imageDigests": digest_values(row.builds),
        "launchConfig": launch_config_values(row.launch, None),
        "neverRan": row.never_ran,
        "number": row.number,
        "secondaryLaunchConfigs": sidekick_values(row.sidekicks, None),
        "until": row.until,
    }


IMAGE_DIGESTS = define("map[string]", description="the digest of each image, or its id if it came from no registry")
"""The schema of the API field `imageDigests`, which services and launch versions share."""

LAUNCH_VERSION = Definition(
    id="launchVersion",
    plural="launchVersions",
    fields={
        "imageDigests": IMAGE_DIGESTS,
        "launchConfig": define("launchConfig"),
        "neverRan": define("boolean", description="whether no container of this version has ever started"),
        "number": define("int"),
        "secondaryLaunchConfigs": define("array[secondaryLaunchConfig]"),
        "until": define(
            "date", NULLABLE, description="when another version replaced this one; null for the current version"
        ),
    },
    acl={"admin": "", "project": ""},
    identify=lambda row: None,
    values=_version_values,
    is_ephemeral=True,
)
"""A version in a service's history; to return to it, upgrade to its launch configs."""

_PACE_FIELDS = {
    "batchSize": "batch_size",
    "intervalMillis": "interval_ms",
    "monitorMillis": "monitor_ms",
    "rollbackAfterMillis": "roll_back_after_ms",
    "startFirst": "start_first",
    "startTogether": "start_together",
}
UPGRADE_PACE = Definition(
    id="upgradePace",
    plural="upgradePaces",
    fields={name: define("int", CREATE | NULLABLE, min=0) for name in _PACE_FIELDS}
    | {name: define("boolean", CREATE | NULLABLE) for name in ("startFirst", "startTogether")},
    acl={"admin": "c", "project": "c"},
)
"""The batch size, timing and start order with which a redeploy upgrades a service."""


def pace_of(data: Input | None) -> UsualPace | None:
    """Convert the `upgradePace` of a request: batch size, intervals and start order for redeploys.

    A field that is missing, null or 0 gets its default.
    """
    if data is None:
        return None
    return UsualPace(**{field: data[name] for name, field in _PACE_FIELDS.items() if data.get(name)})


def pace_values(pace: UsualPace) -> Values:
    """Return the `upgradePace` of a service."""
    return {name: getattr(pace, field) for name, field in _PACE_FIELDS.items()}
