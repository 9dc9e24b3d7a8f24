"""Queries for whether a host must keep a container stopped because of a volume migration.

A *hold* is a record on a host that stops the containers of certain services and volumes while the volumes move. An
*outdated copy* is what a moved volume leaves on its old host; containers must not run on that either.
"""

from node.model import Container, Hold, Host


def volumes_in(row: Container) -> set[str]:
    """Return what Docker calls the volumes of a container, as far as the state knows them."""
    return {*row.launch.named_volumes, *row.anonymous_volumes.values()}


def hold_applies(hold: Hold, row: Container) -> bool:
    """Return whether `hold` covers the container's service or one of its volumes. Hosts are not compared."""
    return row.service_id in hold.service_ids or not volumes_in(row).isdisjoint(hold.volumes)


def is_held_volume(host: Host, name: str) -> bool:
    """Return whether containers must not use the volume `name` on `host`.

    That is so if a hold covers the volume, because it is about to leave or has not arrived completely, or if the host
    has only an outdated copy.
    """
    return name in host.outdated_volumes or any(name in hold.volumes for hold in host.holds)


def is_leaving_volume(host: Host, name: str) -> bool:
    """Whether a move of the volume away from this host is queued or under way, even if its containers still run."""
    return any(move.is_open and name in move.volumes for move in host.volume_moves)


def why_held(host: Host, row: Container) -> str | None:
    """Return why a container must not run on its host now, None if it may."""
    if not host.holds and not host.outdated_volumes:
        return None
    if any(hold_applies(hold, row) for hold in host.holds):
        return "it is stopped while its volumes move: see `node volume moves`"
    name = min(volumes_in(row).intersection(host.outdated_volumes), default=None)
    return name and f"{host.name} has only an outdated copy of {name}: `node volume rm {host.name}:{name}` deletes it"
