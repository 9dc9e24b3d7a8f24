"""Tells from the state whether two containers may run a database server on the same data. Pure.

Labels that permit other writers excuse a shell or a script, which only might start a server. They never excuse two
servers with one data directory.
"""

from collections.abc import Collection
from typing import NamedTuple

from node.model import Container
from node.model.images import split_image
from node.state.volumes.databases import (
    command_line,
    data_location,
    database_kind,
    is_known_server,
    may_run_server,
    possible_data_sources,
    server_in,
)
from node.state.volumes.mounts import is_folder, is_on_network, is_within, overlap
from node.state.volumes.single_writer import accepts_writers, written_sources


class _Place(NamedTuple):
    """Where the files of a volume or folder are."""

    host_id: int | None
    """None on shared storage."""
    path: str


class DataWriter:
    """What a container can write to, and which database server it may run.

    `row` includes its inherited mounts. `command` is the one that Docker runs, with the image's defaults; empty if it
    is unknown. `shared` lists the folders that have the same files on all hosts.
    """

    def __init__(self, row: Container, command: str, shared: Collection[str]) -> None:
        self.row, self.image, self.given = row, split_image(row.launch.image)[0], command_line(row.launch)
        self.places = {name: _place_of(row, name, shared) for name in written_sources(row.launch)}
        self.uses_shared_storage = any(each.host_id is None for each in self.places.values())
        self.has_only_local_volumes = not self.uses_shared_storage and not any(map(is_folder, self.places))
        named = server_in(command or self.given)
        possible = database_kind(self.image) if may_run_server(self.given) else None
        self.kind = None if "--sentinel" in self.given else named or possible
        self.is_server = bool(named) or is_known_server(row.launch)

    def reaches(self, place: _Place) -> bool:
        """Whether the container can write to any part of a place."""
        is_visible = place.host_id in (None, self.row.host_id)
        return is_visible and any(overlap(each.path, place.path) for each in self.places.values())

    def data(self, kind: str) -> tuple[str, _Place] | None:
        """Return the volume or folder with a server's data directory, and where that directory is; None if unknown."""
        if (found := data_location(kind, self.row.launch)) is None:
            return None
        name, rest = found
        return name, self.places[name]._replace(path=self.places[name].path + rest)


def _place_of(row: Container, name: str, shared: Collection[str]) -> _Place:
    if is_on_network(row.launch, name):
        return _Place(None, str(sorted(row.launch.volume_options[name].options.items())))
    if is_folder(name):
        return _Place(None if is_within(name, shared) else row.host_id, name)
    return _Place(row.host_id, f"/var/lib/docker/volumes/{name}")


def contested_data(one: DataWriter, other: DataWriter) -> str | None:
    """Return a volume or folder with one database server's data, on which the other container may start a second."""
    server, peer = (one, other) if one.kind else (other, one)
    is_clone = (server.image, server.given) == (peer.image, peer.given)
    is_script = server.image == peer.image and bool(peer.given) and may_run_server(peer.given)
    if (kind := server.kind) is None or not (kind == peer.kind or is_clone or is_script):
        return None
    are_servers = server.is_server and (peer.is_server or is_clone)
    mine, theirs = one.data(kind), other.data(kind)
    if are_servers and mine and theirs and mine[1] == theirs[1]:
        return mine[0]
    if accepts_writers(one.row.launch) or accepts_writers(other.row.launch):
        return None
    # It does not matter where the other seems to keep its own data: a script or a config file can change that.
    if theirs and one.reaches(other.places[theirs[0]]):
        return theirs[0]
    if mine and other.reaches(one.places[mine[0]]):
        return mine[0]
    return _common_mount(one, other) if are_servers and not (mine or theirs) else None


def _common_mount(one: DataWriter, other: DataWriter) -> str | None:
    """Return a volume or folder in which each of two servers might keep its data."""
    theirs = {other.places[name] for name in possible_data_sources(other.row.launch)}
    return next((name for name in possible_data_sources(one.row.launch) if one.places[name] in theirs), None)


def may_prove_twin(new: DataWriter, other: DataWriter) -> bool:
    """Whether a container must be created before it may start: only then does Docker tell its command."""
    is_remote_clone = new.image == other.image and new.row.host_id != other.row.host_id
    return (other.kind is not None or is_remote_clone) and any(map(new.reaches, other.places.values()))
