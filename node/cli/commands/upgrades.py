"""The CLI commands for rolling changes: `service restart`, `service upgrade` and `service replace`.

Also defines the follow-up steps of an upgrade, for a service or a whole stack: finish, rollback, cancel and continue.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace as replace_fields
from math import inf
from typing import Any

import click

from node.cli.balancer_reloads import wait_for_domains_of
from node.cli.commands.launch_history import history, pick_version, versions_of
from node.cli.commands.pulls import DONE, has_other_build, wait_for_pull
from node.cli.completing import complete_names
from node.cli.confirming import abandon_option, confirm, warn_of_anonymous_volumes, yes_option
from node.cli.errors import CliError, abandon_flags
from node.cli.inputs import launch_config, launch_options
from node.cli.lazy import CliCommand
from node.cli.names import NamedRow
from node.cli.options import connection_options, wait_options
from node.cli.output import clean, message_of, parse_span, short_digest
from node.cli.releasing import list_releases
from node.cli.session import ApiSession, pass_session
from node.cli.waiting import Goal, is_rolled_back, open_upgrade, outcome_verb, wait_for
lazy from node.cli.client import ApiFailure
lazy from node.cli.compose.rows import config_of
lazy from node.model.local_images import is_mutable_tag
lazy from node.state.traffic.domains import lifted_restrictions

Json = dict[str, Any]

FORBIDDEN, CONFLICT = 403, 409

_MERGED = ("environment", "labels")
"""Fields in which an upgrade changes the named entries and keeps the others."""


def batch_options[F: Callable[..., Any]](func: F) -> F:
    """Add --batch-size and --interval, which set how fast containers are replaced or restarted."""
    size = click.option(
        "--batch-size", type=click.IntRange(min=1), default=1, show_default=True, help="Containers at a time."
    )
    pause = click.option(
        "--interval", type=click.FloatRange(min=0.1), default=2.0, show_default=True, help="Seconds between batches."
    )
    return size(pause(func))


_IN_WORDS = {
    "finishupgrade": "finish the upgrade of",
    "rollback": "roll back",
    "cancelupgrade": "cancel the upgrade of",
    "continueupgrade": "continue the upgrade of",
}
_UNFINISHED_HINTS = {
    "upgrading": "`node {1} rollback {0}` takes that upgrade back, `node {1} cancel {0}` stops it half way",
    "upgraded": "`node {1} finish {0}` removes the old containers, `node {1} rollback {0}` brings them back",
    "canceled-upgrade": "`node {1} continue {0}`, `node {1} rollback {0}` or `node {1} finish {0}`",
}
"""The commands to suggest in each state of an unfinished upgrade."""


def call_action(
    session: ApiSession, found: NamedRow, action: str, body: Json | None = None, noun: str = "service"
) -> None:
    """POST the API action `action` to the resource `found`, whose type `noun` is "service" or "stack".

    If the resource's state does not allow the action, raises a CliError that suggests what to run instead.
    """
    try:
        session.act(noun, found.id, action, body)
    except ApiFailure as failure:
        if failure.status != CONFLICT or action in (found.row.get("actions") or {}):
            raise
        name, state = found.names[0], found.row["state"]
        why, try_ = (
            f"it is {state}",
            _UNFINISHED_HINTS.get(state, "see `node service ls`, and try again when it is active"),
        )
        if state == "active":
            service = name if noun == "service" else f"{name}/SERVICE"
            why = "it is active, and no upgrade is under way"
            try_ = f"`node service upgrade {service} IMAGE` starts one"
        raise CliError(f"cannot {_IN_WORDS.get(action, action)} {name} now", why, try_.format(name, noun)) from None


def changed_launch(old: Json, changes: Json) -> Json:
    """Return the launchConfig (container settings) `old` with `changes` applied.

    `environment` and `labels` are merged key by key; all other changed fields are replaced.
    """
    merged = {name: {**(old.get(name) or {}), **changes[name]} for name in _MERGED if name in changes}
    return {**old, **changes, **merged}


class _UpgradeCommand(CliCommand):
    """A command that keeps click from taking the first word after `--` as the optional IMAGE."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        end = args.index("--") if "--" in args else len(args)
        rest = super().parse_args(ctx, args[:end])
        ctx.params["words"] = (*(ctx.params.get("words") or ()), *args[end + 1 :])
        return rest


@click.command(
    "upgrade",
    cls=_UpgradeCommand,
    examples=(
        "node service upgrade web/nginx nginx:1.31-alpine",
        "node service upgrade shop/app shop/app:latest",
        "node service upgrade web/nginx --env MODE=fast --batch-size 2 --start-first",
        "node service upgrade shop/cache -- memcached -m 256",
        "node service upgrade web/nginx nginx:1.31-alpine --finish",
        "node service upgrade web/nginx nginx:1.31-alpine --auto-rollback 2m --monitor 30s --finish",
    ),
)
@click.argument("service", shell_complete=complete_names("service"))
@click.argument("image", required=False)
@batch_options
@click.option(
    "--start-first",
    is_flag=True,
    help="Start each new container before the old one stops, unless they write to a volume.",
)
@click.option("--finish", is_flag=True, help="Remove the old containers when all new ones run.")
@click.option(
    "--auto-rollback",
    "rollback_after",
    metavar="TIME",
    callback=lambda ctx, param, value: None if value is None else parse_span(value),
    help="Roll back automatically if new containers are not running and healthy after this time, such as 90s or 5m."
    " Not while one with data runs and has never been healthy, since it may be migrating.",
)
@click.option(
    "--monitor",
    metavar="TIME",
    callback=lambda ctx, param, value: None if value is None else parse_span(value),
    help="Time for which each batch, including the last, must keep running.  With --auto-rollback a crash rolls back.",
)
@abandon_option
@launch_options(starts=False)
@wait_options()
@connection_options(env=False)
@pass_session
def upgrade(
    session: ApiSession,
    /,
    service: str,
    image: str | None,
    batch_size: int,
    interval: float,
    start_first: bool,
    finish: bool,
    rollback_after: float | None,
    monitor: float | None,
    abandon_data: Sequence[str],
    **launch: Any,
) -> None:
    """Replace a service's containers by new ones, batch by batch.

    --env and --label change the named entries; --port, --volume, --secret and --command replace what there was.  The
    old containers are stopped and kept until `service finish`, so that `service rollback` can bring them back.

    With IMAGE its tag is resolved again, and a new digest is a change.  Without it the digest stays.
    """
    found = session.find("service", service)
    old = found.row.get("launchConfig") or {}
    changes = launch_config(image or old.get("imageUuid") or "rancher/none", **launch)
    if changed_launch(old, changes) == old:
        _require_new_build(session, found.row, image and changes["imageUuid"].removeprefix("docker:"))
    strategy = {
        "launchConfig": changed_launch(old, changes),
        "batchSize": batch_size,
        "intervalMillis": round(interval * 1000),
        "startFirst": start_first,
        "abandonData": abandon_data,
    }
    # Sidekicks keep their digests in any case.
    strategy |= {} if image else {"digestsOfVersion": found.row.get("launchVersion")}
    if rollback_after is not None:
        strategy["rollbackAfterMillis"] = round(rollback_after * 1000)
    if monitor:
        strategy["monitorMillis"] = round(monitor * 1000)
    name = found.names[0]
    call_action(session, found, "upgrade", {"inServiceStrategy": strategy})
    if start_first:
        _warn_if_old_stops_first(session, found)
    wait_for(session, [replace_fields(_goal(found), auto_rollback=rollback_after is not None)])
    if session.settings.wait:
        fail_if_rolled_back(session, found)
    if finish and session.settings.wait:
        call_action(session, found, "finishupgrade")
        wait_for(session, [_goal(found)])
    else:
        _print_next_steps(session, name)
    wait_for_domains_of(session, [found.id])
    session.printer.one(found.row, f"{outcome_verb(session, 'upgraded')} {name}")


def _require_new_build(session: ApiSession, service: Json, image: str | None) -> None:
    """Raise UsageError unless the service's image tag now resolves to a different digest."""
    runs = (service.get("imageDigests") or {}).get(image)
    if runs is None:
        raise click.UsageError("nothing to change: give an image, or an option such as --env")
    try:
        task = wait_for_pull(
            session, session.client.post(f"{session.scope}/pulltasks", {"image": image, "mode": "cached"})
        )
    except ApiFailure as failure:
        if failure.status == FORBIDDEN:  # A privileged service has the same image; the upgrade finds the build itself.
            return
        raise
    if task["imageDigests"] and not has_other_build(task, service):
        failed = next((f" ({clean(text)})" for text in task["status"].values() if text != DONE), "")
        raise click.UsageError(f"nothing to change: {image} is still {short_digest(runs)}{failed}")


def _warn_if_old_stops_first(session: ApiSession, found: NamedRow) -> None:
    strategy = open_upgrade(session.client.get(session.path("service", found.id))).get("inServiceStrategy")
    if strategy and not strategy["startFirst"]:
        why = "each old container stops first, or both would write to the same data"
        session.note(f"{why}: --label corral.start_first=always allows that, if any sidekicks have that label too")


def fail_if_rolled_back(session: ApiSession, found: NamedRow) -> None:
    """Fetch the service `found` after its upgrade, and raise CliError if it was rolled back or canceled."""
    row = session.client.get(session.path("service", found.id))
    name = found.names[0]
    if is_rolled_back(row):
        try_ = f"`node service history {name}` shows what was tried; fix it and upgrade again"
        raise CliError(f"{name} runs its old containers again", message_of(row) or "the upgrade was rolled back", try_)
    if row["state"] == "canceled-upgrade":
        try_ = f"`node service continue {name}`, or `node service rollback {name}`"
        raise CliError(f"the upgrade of {name} was canceled", None, try_)


def _print_next_steps(session: ApiSession, name: str) -> None:
    if session.settings.wait:
        session.note(f"next: `node service finish {name}` removes the old containers")
        session.note(f"  or: `node service rollback {name}` brings them back")


@click.command(
    "replace",
    cls=CliCommand,
    examples=(
        "node service replace web/nginx web/nginx-v2",
        "node service replace web/nginx web/nginx-v2 --scale 5",
        "node service replace web/nginx web/nginx-v2 --cleanup",
    ),
)
@click.argument("old", shell_complete=complete_names("service"))
@click.argument("new", shell_complete=complete_names("service"))
@click.option("--scale", type=click.IntRange(min=1), help="Final scale of NEW; default: the scale of OLD.")
@click.option("--update-links/--no-update-links", default=True, help="Point links to OLD at NEW as well (the default).")
@abandon_option
@click.option("--cleanup", is_flag=True, help="Remove OLD when NEW has taken over.")
@batch_options
@wait_options()
@connection_options()
@pass_session
def replace(
    session: ApiSession,
    /,
    old: str,
    new: str,
    scale: int | None,
    update_links: bool,
    abandon_data: Sequence[str],
    cleanup: bool,
    batch_size: int,
    interval: float,
) -> None:
    """Let service NEW take over from OLD: NEW grows while OLD shrinks, step by step.

    Without --cleanup OLD stays, with no containers, until `service rm`.  `service rollback OLD` goes back.
    """
    if cleanup and not session.settings.wait:
        raise click.UsageError("--cleanup has to wait until NEW has taken over: leave out --no-wait")
    found, successor = session.find("service", old), session.find("service", new)
    warn_of_anonymous_volumes(session, [found.row])
    if lost := [path for path in found.row.get("anonymousVolumes") or () if path not in abandon_data]:
        try_ = f"`node service upgrade {found.names[0]}` hands the data on; or add {abandon_flags(lost)}"
        raise CliError(f"{successor.names[0]} would start without the data of {found.names[0]}", None, try_)
    strategy = {
        "toServiceId": successor.id,
        "finalScale": scale or found.row.get("scale") or 1,
        "updateLinks": update_links,
        "batchSize": batch_size,
        "intervalMillis": round(interval * 1000),
    }
    call_action(session, found, "upgrade", {"toServiceStrategy": strategy})
    wait_for(session, [_goal(found), _goal(successor)])
    if cleanup:
        _remove_replaced(session, found)
    elif session.settings.wait:
        fail_if_rolled_back(session, found)
        name = found.names[0]
        session.note(f"next: `node service finish {name}`, then `node service rm {name}` removes the old service")
        session.note(f"  or: `node service rollback {name}` rolls back to it")
    session.printer.one(found.row, f"{successor.names[0]} {outcome_verb(session, 'has replaced')} {found.names[0]}")


def _remove_replaced(session: ApiSession, found: NamedRow) -> None:
    """Remove a service that has handed over, unless its upgrade was canceled or rolled back meanwhile."""
    name, path = found.names[0], session.path("service", found.id)
    row = session.client.get(path)
    if row["state"] != "upgraded" or row["scale"]:
        why = f"it is {row['state']}, with a scale of {row['scale']}"
        raise CliError(f"{name} was not removed", why, f"`node history {name}` shows what happened")
    session.client.delete(path)
    wait_for(session, [replace_fields(_goal(found), is_removal=True)])
    session.note(f"removed {name}")


@click.command(
    "restart",
    cls=CliCommand,
    examples=("node service restart web/nginx", "node service restart web/nginx --batch-size 5 --interval 10"),
)
@click.argument("services", nargs=-1, required=True, shell_complete=complete_names("service"))
@batch_options
@wait_options()
@connection_options()
@pass_session
def restart(session: ApiSession, services: Sequence[str], batch_size: int, interval: float) -> None:
    """Restart the containers of services, batch by batch."""
    found = [session.find("service", each) for each in services]
    strategy = {"batchSize": batch_size, "intervalMillis": round(interval * 1000)}
    for each in found:
        call_action(session, each, "restart", {"rollingRestartStrategy": strategy})
    wait_for(session, [_goal(each) for each in found])
    for each in found:
        session.printer.one(each.row, f"{outcome_verb(session, 'restarted')} {each.names[0]}")


def _goal(found: NamedRow) -> Goal:
    return Goal("service", found.names[0], found.id)


def _goals_of(noun: str, found: NamedRow) -> list[Goal]:
    """Return the services that a step changes: those of a stack with an upgrade under way."""
    if noun == "service":
        return [_goal(found)]
    rows = [row for row in found.row.get("services") or () if open_upgrade(row)]
    return [Goal("service", f"{found.names[0]}/{row['name']}", str(row["id"])) for row in rows]


_STEPS = {
    "finish": ("finishupgrade", "finished the upgrade of", "Finish upgrades{}: remove the old containers."),
    "rollback": ("rollback", "rolled back", "Roll upgrades{} back: the old containers run again."),
    "cancel": ("cancelupgrade", "canceled the upgrade of", "Cancel running upgrades{}: replace no more containers."),
    "continue": ("continueupgrade", "upgraded", "Continue canceled upgrades{}."),
}
"""For each command: the API action, the success message and the help text."""


def _confirm_opened_domains(session: ApiSession, service: Json, launch: Json, *, yes: bool) -> None:
    """Ask before the earlier launch config `launch` weakens a restriction that Traefik's labels give a domain."""
    now, then = config_of(service), config_of(service | {"launchConfig": launch})
    before, after = [(now.launch, now.domains)], [(then.launch, now.domains)]
    if lifted := ", ".join(lifted_restrictions(before, after, or_widened=True)):
        session.confirm(clean(f"The earlier version weakens the restriction {lifted}. Roll back?"), yes=yes)


def run_upgrade_step(session: ApiSession, noun: str, name: str, names: Sequence[str], *, yes: bool) -> None:
    """Run the step `name` (finish, rollback, cancel or continue) on the services or stacks `names`, and wait.

    `noun` is "service" or "stack". Abbreviated names need the user's confirmation, unless `yes` is set.
    """
    action, done, _ = _STEPS[name]
    found = session.find_all(noun, names, **({} if noun == "service" else {"include": "services"}))
    confirm(session, "changes the upgrade of", noun, found, names, yes=yes, only_short=True)
    for each in found if name == "rollback" else ():
        for row in [each.row] if noun == "service" else each.row.get("services") or ():
            if previous := (open_upgrade(row).get("inServiceStrategy") or {}).get("previousLaunchConfig"):
                _confirm_opened_domains(session, row, previous, yes=yes)
    for each in found:
        call_action(session, each, action, noun=noun)
    goals = (goal for each in found for goal in _goals_of(noun, each))
    wait_for(session, [replace_fields(goal, may_be_unhealthy=True) for goal in goals])
    wait_for_domains_of(session, [each.id for each in found])
    for each in found:
        session.printer.one(each.row, f"{outcome_verb(session, done)} {each.names[0]}")


def _step(noun: str, name: str) -> click.Command:
    """Make a command that takes the next step of upgrades."""
    help_ = _STEPS[name][2].format("" if noun == "service" else " of all services of a stack")
    one, two = ("web/nginx", "shop/redis") if noun == "service" else ("web", "shop")

    @click.command(
        name, cls=CliCommand, help=help_, examples=(f"node {noun} {name} {one}", f"node {noun} {name} {one} {two}")
    )
    @click.argument("names", metavar=f"{noun.upper()}...", nargs=-1, required=True, shell_complete=complete_names(noun))
    @yes_option()
    @wait_options()
    @connection_options()
    @pass_session
    def command(session: ApiSession, names: Sequence[str], yes: bool) -> None:
        run_upgrade_step(session, noun, name, names, yes=yes)

    return command


def _warn_of_unpinned_job(session: ApiSession, found: NamedRow, launch: Json | None, digests: Json | None) -> None:
    """Warn if a scheduled job goes back to a version, with `launch` and `digests`, that has no build to go back to."""
    image = (launch or {}).get("imageUuid", "").removeprefix("docker:")
    if found.row.get("schedule") and image and not digests and is_mutable_tag(image):
        session.note(clean(f"warning: {found.names[0]} has not run in that version, and takes the newest {image}"))


def _last_released_version(session: ApiSession, service: Json, *, yes: bool) -> int | None:
    """Return the version that served before the present one, if no upgrade is open and a release tells.

    Unless `yes` is set, the user must confirm another image for a service with volumes.
    """
    if service["state"] not in ("active", "updating-active"):
        return None
    releases = list_releases(session, session.client.get(session.path("stack", service["environmentId"])))
    newest = inf
    for release in (each for each in reversed(releases) if each["state"] == "succeeded" and each["number"] <= newest):
        newest = release["restores"] or release["number"]  # Skips the releases that a rollback has rejected.
        for entry in (
            each for each in release["services"] if each["id"] == service["id"] and "version" in each["drift"]
        ):
            has_data = service.get("anonymousVolumes") or service["launchConfig"].get("dataVolumes")
            if has_data and entry["images"] != service.get("imageDigests"):
                what = f"{', '.join(entry['images'])} on the data of {service['name']}"
                session.confirm(clean(f"Run the earlier image {what}? It may fail to read it or damage it."), yes=yes)
            return int(entry["version"])
    return None


@click.command(
    "rollback",
    cls=CliCommand,
    examples=(
        "node service rollback web/nginx",
        "node service rollback web/nginx shop/redis",
        "node service rollback web/nginx --to 3",
        "node service rollback web/nginx --to 3 --batch-size 5",
    ),
)
@click.argument("services", nargs=-1, required=True, shell_complete=complete_names("service"))
@click.option("--to", "number", type=int, metavar="N", help="Roll back to this version; see `node service history`.")
@click.option("--batch-size", type=click.IntRange(min=1), help="With --to: containers at a time; default: 1.")
@click.option("--interval", type=click.FloatRange(min=0.1), help="With --to: seconds between batches; default: 2.")
@abandon_option
@yes_option()
@wait_options()
@connection_options()
@pass_session
def rollback(
    session: ApiSession,
    services: Sequence[str],
    number: int | None,
    batch_size: int | None,
    interval: float | None,
    abandon_data: Sequence[str],
    yes: bool,
) -> None:
    """Roll upgrades back: the old containers run again.

    After a release or `service finish` the old containers are gone.  Then the service is upgraded to the version that
    it had in the last good release before, or to the one that --to names.
    """
    if number is None and len(services) == 1:
        number = _last_released_version(session, session.find_all("service", services)[0].row, yes=yes)
    if number is None:
        if batch_size is not None or interval is not None:
            raise click.UsageError("--batch-size and --interval need --to: the upgrade that is rolled back has its own")
        for each in session.find_all("service", services):
            undone = open_upgrade(each.row).get("inServiceStrategy") or {}
            _warn_of_unpinned_job(session, each, undone.get("previousLaunchConfig"), undone.get("previousImageDigests"))
        run_upgrade_step(session, "service", "rollback", services, yes=yes)
        return
    if len(services) > 1:
        raise click.UsageError("--to takes one service: each has its own versions")
    found = session.find_all("service", services)[0]
    confirm(session, "replaces the containers of", "service", [found], services, yes=yes, only_short=True)
    version = pick_version(found, versions_of(session, found), number)
    name, launch = found.names[0], version["launchConfig"]
    if version["until"] is None:
        raise CliError(f"{name} has version {number} already", "", f"see `node service history {name}`")
    _confirm_opened_domains(session, found.row, launch, yes=yes)
    _warn_of_unpinned_job(session, found, launch, version.get("imageDigests"))
    undone = open_upgrade(found.row).get("inServiceStrategy") or {}
    has_same_builds = undone.get("previousImageDigests") == version.get("imageDigests")
    previous = {key: value for key, value in (undone.get("previousLaunchConfig") or {}).items() if key != "version"}
    if previous == launch and has_same_builds:
        run_upgrade_step(session, "service", "rollback", services, yes=True)  # Its containers are still there.
        return
    strategy = {
        "launchConfig": launch,
        "secondaryLaunchConfigs": version["secondaryLaunchConfigs"],
        "digestsOfVersion": number,
        "abandonData": abandon_data,
        "batchSize": batch_size or 1,
        "intervalMillis": round((interval or 2.0) * 1000),
    }
    call_action(session, found, "upgrade", {"inServiceStrategy": strategy})
    wait_for(session, [_goal(found)])
    if session.settings.wait:
        fail_if_rolled_back(session, found)
    wait_for_domains_of(session, [found.id])
    _print_next_steps(session, name)
    session.printer.one(found.row, f"{outcome_verb(session, 'upgraded')} {name} to version {number}")


COMMANDS = (
    restart,
    upgrade,
    _step("service", "finish"),
    rollback,
    _step("service", "cancel"),
    replace,
    _step("service", "continue"),
    history,
)
"""The subcommands that this module adds to `node service`."""
STACK_COMMANDS = tuple(_step("stack", name) for name in _STEPS if name != "rollback")
"""The subcommands that this module adds to `node stack`."""
