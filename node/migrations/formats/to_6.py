"""From format 5 to format 6."""

from collections import defaultdict
from collections.abc import Iterator

from node.migrations.formats.snapshot import PlainState
from node.migrations.formats.to_6_launches import (
    MOVE_LABEL,
    Plain,
    data_of,
    may_lose_data,
    providers_of,
    unit_of,
    versions_of,
)
from node.migrations.formats.to_6_records import mark_unconfirmed, restore_records
from node.migrations.formats.to_6_volumes import create_volumes


def migrate(state: PlainState) -> None:
    """Convert `state` in place."""
    _replace_wheels(state)
    state["cluster"]["resealing"] = "plain"
    containers = defaultdict[int | None, list[Plain]](list)
    for _, row in sorted(state.get("containers", {}).items()):
        containers[row.get("service_id")].append(row)
        _retire_seeds(row["launch"])
        if row.get("seen", {}).get("host_volume") == "/":  # Format 4 had no field for this.
            del row["seen"]["host_volume"]
            row["seen"]["has_unwritten_volumes"] = True
    services = [row for _, row in sorted(state.get("services", {}).items())]
    for service in services:
        for launch in (each for unit in _stored_units(service) for each in unit.values()):
            _retire_seeds(launch)
        if service.get("removed") is None:
            _remove_ignored_labels(state, service, containers[service["id"]])
    if state["cluster"].pop("awaits_data_search", False):
        for service in (each for each in services if each.get("removed") is None):
            restore_records(state, service, containers)
    create_volumes(state)


def _replace_wheels(state: PlainState) -> None:
    """Turn the wheel of the last upgrade into an archive for all architectures, and drop the digests of libraries."""
    if upgrade := state["cluster"].get("upgrade"):
        wheel = upgrade.pop("wheel")
        archive = {"digest": wheel.pop("digest"), "size": wheel.pop("size")}
        upgrade["release"] = wheel | {"archives": [archive]}
    for machine in state.get("machines", {}).values():
        machine.pop("dependencies", None)


def _stored_units(service: Plain) -> Iterator[dict[str, Plain]]:
    """Yield the launch configs of each version that a service stores, by sidekick name."""
    yield from map(unit_of, versions_of(service))
    if upgrade := service.get("upgrade"):
        yield unit_of({"launch": upgrade["previous"], "sidekicks": upgrade.get("previous_sidekicks", ())})


def _retire_seeds(launch: Plain) -> None:
    """Turn each seed, an archive that was unpacked at a host's path, into a file that only root can read.

    The mount stays, because existing containers know the files of their other secrets by position.
    """
    for mount in launch.get("secrets", ()):
        if mount.get("kind") == "seed":
            del mount["kind"]
            mount.update(target=f"/run/corral/seeds{mount['target']}.seed", uid=0, gid=0, mode=0o400)


def _remove_ignored_labels(state: PlainState, service: Plain, rows: list[Plain]) -> None:
    """Remove each `corral.move=always` that format 5 has ignored, since it would give up another container's data.

    Under that label the service may have left any of its recorded copies for an empty one, so none is confirmed.
    """
    for number, unit in enumerate(_stored_units(service)):
        unlabelled = _remove_in(unit)
        for name in data_of(unlabelled, state) if number == 0 else ():
            for host in state.get("hosts", {}).values():
                if host["environment_id"] == service["environment_id"] and name in dict(host.get("volumes", ())):
                    mark_unconfirmed(host, name, service["id"])
    units = defaultdict[str, dict[str, Plain]](dict)
    for row in rows:
        if row.get("desired") != "removed":  # The outdated volumes of a replaced container must not attract others.
            units[row.get("deployment_unit", "")][row.get("sidekick", "")] = row["launch"]
    for unit in units.values():
        _remove_in(unit)


def _remove_in(unit: dict[str, Plain]) -> list[Plain]:
    """Remove the label of each provider of `volumes_from` that lacks a user's consent, and return those configs."""
    names = set[str]()
    for launch in unit.values():
        if not may_lose_data(launch) and launch.get("labels", {}).get("corral.volumes_from") != "disposable":
            names |= providers_of(launch, unit)
    found = [unit[name] for name in sorted(names) if unit[name].get("labels", {}).get(MOVE_LABEL) == "always"]
    for launch in found:
        del launch["labels"][MOVE_LABEL]
    return found
