"""Rules for upgrades that replace some sidekicks while their primary keeps running, as in Rancher.

The new sidekicks join the primary's unit, which counts as new from then on. The old sidekicks are *detached*: they form
a unit without a primary, which the upgrade stops, keeps and removes like any old unit. A rollback exchanges them again.
"""

from collections.abc import Collection, Iterable

from msgspec.structs import replace

from node.commands import UpgradeService
from node.model import Container, RefusedError, Service
from node.state.builds import build_for
from node.state.txn import Txn
from node.state.units import resolve_sidekick_name, unit_dependencies
from node.state.volumes.slots import may_leave_data


def pick_renewed_sidekicks(service: Service, command: UpgradeService) -> tuple[str, ...]:
    """Return the sidekicks that `command` names, and their dependents; none if the primary must be replaced too."""
    launches = {"": service.launch} | {each.name: each.launch for each in service.sidekicks}
    uses = {
        name: {resolve_sidekick_name(one, launches) for one in unit_dependencies(each)}
        for name, each in launches.items()
    }
    renewed = {resolve_sidekick_name(each.name, launches) for each in command.sidekicks}
    for _ in launches:
        renewed |= {name for name in launches if uses[name] & renewed}
    return tuple(sorted(renewed)) if command.keeps_primary and "" not in renewed else ()


def may_keep_primary(service: Service, unit: Collection[Container]) -> bool:
    """Return whether new sidekicks alone bring an old unit to the version of the service's upgrade."""
    upgrade = service.upgrade
    if upgrade is None or not upgrade.only_sidekicks or upgrade.until is not None:
        return False
    launches = {"": service.launch} | {each.name: each.launch for each in service.sidekicks}
    kept = (row for row in unit if row.sidekick not in upgrade.only_sidekicks)
    return (
        sorted(row.sidekick for row in unit) == sorted(launches)
        and all(row.desired == "running" and row.waits_for is None for row in unit)
        and all((row.launch, row.build) == (launches[row.sidekick], build_for(service, row.launch)) for row in kept)
        and not (upgrade.start_first and may_leave_data(unit, service.launch, service.sidekicks))
    )


def find_primary(service: Service, detached: Container, rows: Iterable[Container]) -> Container | None:
    """Return the primary among `rows` from which the present upgrade has detached a sidekick, unless it is removed."""
    upgrade = service.upgrade
    earlier = (row for row in rows if row.number == detached.number and row.id < detached.id and not row.sidekick)
    others = (
        row for row in earlier if upgrade and upgrade.made(row.create_index) != upgrade.made(detached.create_index)
    )
    return next((row for row in others if row.desired != "removed" and row.host_id == detached.host_id), None)


def attach_sidekicks(txn: Txn, detached: Container) -> None:
    """Exchange the unit of `detached` for the sidekicks with the same names; the primary takes on its version."""
    service = txn.table(Service)[detached.service_id or 0]
    primary = find_primary(service, detached, txn.allocations.by_service[service.id].values())
    joining = {row.sidekick: row for row in txn.allocations.unit_of(detached)}
    if primary is None or "" in joining:
        raise RefusedError("Conflict", f"container {detached.title} has no primary to return to")
    for row in sorted(txn.allocations.unit_of(primary), key=lambda row: row.id):
        if row.sidekick in joining:
            txn.put(replace(row, deployment_unit=detached.deployment_unit, replaces=None, moves_to=None))
            txn.put(replace(joining[row.sidekick], deployment_unit=primary.deployment_unit))
        else:
            txn.put(replace(row, create_index=detached.create_index, version_stamp=detached.version_stamp))
