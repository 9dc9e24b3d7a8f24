"""What `up` will do, decided before anything is changed; `diff` and `up --plan` print the same."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

import msgspec

from node.cli.compose.stack import RemoteStack
from node.cli.errors import CliError
from node.cli.output import clean
from node.compose.diff import Difference, compare, why_not_upgradable
from node.compose.project import HASH, ComposeService, Project
from node.state.units import launches_of

Json = dict[str, Any]
Step = Literal["create", "update", "upgrade", "scale", "link", "confirm", "rollback", "start", "remove"]

STOPPED = ("inactive", "deactivating")
_ENDINGS = {"finishupgrade": "--confirm-upgrade", "rollback": "--rollback"}


@dataclass(frozen=True, slots=True)
class UpOptions:
    """The options of `up` that decide what is done."""

    start: bool = True
    upgrade: bool = False
    force_upgrade: bool = False
    confirm_upgrade: bool = False
    rollback: bool = False
    prune: bool = False
    pull: bool = False
    batch_size: int | None = None
    interval: int | None = None
    """Milliseconds."""


@dataclass(slots=True)
class Planned:
    """What happens to one service or secret."""

    kind: Literal["service", "secret"]
    name: str
    steps: list[Step] = field(default_factory=list)
    differences: Sequence[Difference] = ()
    warning: str = ""


def find_differences(project: Project, stack: RemoteStack, names: Sequence[str]) -> list[Planned]:
    """Return the secrets and the named services, each with what differs; their only steps are to create or update."""
    found = list(_secrets(project, stack, names))
    for name in names:
        if name not in project.services:
            stack.require(name)
            found.append(Planned("service", name))
        elif (row := stack.find(name)) is None:
            found.append(Planned("service", name, ["create"]))
        else:
            found.append(Planned("service", name, differences=compare(stack.current(row), project.services[name])))
    return found


def find_orphans(project: Project, stack: RemoteStack) -> list[Planned]:
    """Return the removal of the stack's services that the files have in no profile."""
    known = {name.lower() for name in project.names.values()}
    return [Planned("service", row["name"], ["remove"]) for key, row in stack.services.items() if key not in known]


def _secrets(project: Project, stack: RemoteStack, names: Sequence[str]) -> Iterator[Planned]:
    configs = (project.services[name].config for name in names if name in project.services)
    launches = (launch for config in configs for launch in launches_of(config.launch, config.sidekicks))
    for name in sorted({mount.name for launch in launches for mount in launch.secrets}):
        value = project.secrets[name]
        if name in stack.secrets:
            yield Planned("secret", name, [] if value is None or stack.has_value(name, value) else ["update"])
        elif value is None:
            raise CliError(f"the external secret {name} is missing", try_=f"`node secret create {name} FILE`")
        else:
            yield Planned("secret", name, ["create"])


def plan_up(
    project: Project, stack: RemoteStack, named: Sequence[str], needed: Sequence[str], options: UpOptions
) -> list[Planned]:
    """Return all steps of `up`; what is only `needed` is not upgraded.  Raises CliError if one cannot work."""
    if options.rollback:
        return _plan_rollback(stack, named)
    names = [*named, *needed]
    wanted = (project.services[name] for name in names if name in project.services)
    for target in sorted({link.target for each in wanted for link in each.links}.difference(names)):
        stack.link_target(target)
    plan = find_differences(project, stack, names)
    for each in plan:
        if each.kind == "service":
            _plan_service(each, project, stack, UpOptions(start=options.start) if each.name in needed else options)
    return plan + (find_orphans(project, stack) if options.prune else [])


def _plan_service(planned: Planned, project: Project, stack: RemoteStack, options: UpOptions) -> None:
    row, wanted = stack.find(planned.name), project.services.get(planned.name)
    if row is not None and row["state"] == "removing":
        raise CliError(
            f"service {planned.name} is being removed", try_="run this again when `node service ls` lacks it"
        )
    if row is not None and wanted is not None:
        _plan_changes(planned, stack.current(row), wanted, row, options)
    if options.confirm_upgrade and row is not None and _will_be_upgraded(planned, row):
        planned.steps.append("confirm")
    if options.start and (row is None or row["state"] in STOPPED):
        planned.steps.append("start")


def _will_be_upgraded(planned: Planned, row: Json) -> bool:
    return row["state"] in ("upgrading", "upgraded") or ("upgrade" in planned.steps and row["state"] != "inactive")


def _plan_rollback(stack: RemoteStack, names: Sequence[str]) -> list[Planned]:
    rows = [(name, row) for name in names if (row := stack.find(name)) is not None]
    plan = [Planned("service", name, ["rollback"]) for name, row in rows if "rollback" in row["actions"]]
    if not plan:
        why = f"none of these services of stack {stack.name} has an upgrade that is not confirmed"
        raise CliError("Action [rollback] not available", why, "`node service history` lists what a service ran before")
    return plan


def _plan_changes(
    planned: Planned, current: ComposeService, wanted: ComposeService, row: Json, options: UpOptions
) -> None:
    effects = {each.effect for each in planned.differences}
    old, new = current.config, wanted.config
    if options.upgrade or options.force_upgrade:
        # As in Rancher, a service that was not made from files counts as changed.
        is_foreign = HASH not in old.launch.labels and "upgrade" in row["actions"]
        upgrades = new.kind == "service" and ("upgrade" in effects or options.force_upgrade or is_foreign)
        _check_upgrade(planned, row, upgrades=upgrades)
        if "update" in effects or options.force_upgrade or (upgrades and old.metadata != new.metadata):
            planned.steps.append("update")
        planned.steps += ["upgrade"] if upgrades else []
    elif _is_out_of_sync(planned.differences, is_hashed=HASH in old.metadata):
        planned.warning = f"Service {planned.name} is out of sync with local configuration file"
    planned.steps += ["scale"] if "scale" in effects else []
    planned.steps += ["link"] if "links" in effects else []


def _is_out_of_sync(differences: Sequence[Difference], *, is_hashed: bool) -> bool:
    """Rancher's pages gave every service a terminal, so its files say that of services which were made by hand."""
    fields = {each.field for each in differences if each.effect not in ("scale", "links")}
    return bool(fields if is_hashed else fields - {"tty", "stdin_open"})


def _check_upgrade(planned: Planned, row: Json, *, upgrades: bool) -> None:
    name = planned.name
    if why := why_not_upgradable(planned.differences):
        try_ = f"give it a new name in the file and run `upgrade {name} NEW`; or `rm {name}`, then `up`"
        raise CliError(f"service {name} cannot be upgraded in place", why, try_)
    if upgrades and "upgrade" not in row["actions"] and "update" in row["actions"]:
        what = f"Service {name} must be state=active or inactive to upgrade, currently: state={row['state']}"
        raise CliError(what, try_=way_out(row))


def way_out(row: Json) -> str:
    """Return what to do about a service whose state allows no change."""
    ways = [f"`up -d {option}`" for action, option in _ENDINGS.items() if action in row["actions"]]
    if not ways:
        return f"run this again when `node service ls` shows that it is no longer {row['state']}"
    return f"end its last upgrade with {' or '.join(ways)}"


def plan_json(plan: Sequence[Planned]) -> str:
    """Return the entries that change or differ, for scripts."""
    return json.dumps(msgspec.to_builtins([each for each in plan if each.steps or each.differences]), indent=2)


def plan_lines(plan: Sequence[Planned]) -> Iterator[str]:
    """Yield the entries that change or differ, for people."""
    for each in plan:
        if each.steps or each.differences:
            mark = "+" if "create" in each.steps else "-" if "remove" in each.steps else "~"
            steps = [*each.steps, *(["out of sync without --upgrade"] if each.warning else [])]
            yield f"{mark} {each.kind} {each.name}{': ' if steps else ''}{', '.join(steps)}"
            yield from (clean(f"    {one.field}: {_shown(one.old)} → {_shown(one.new)}") for one in each.differences)


def _shown(value: Any) -> str:
    return "(not set)" if value is None else json.dumps(value, ensure_ascii=False)
