"""Finds volumes by the names that users type."""

from typing import Any

from node.cli.errors import CliError
from node.cli.names import NamedRow, pick
from node.cli.output import clean
from node.cli.session import ApiSession

Json = dict[str, Any]


def list_volumes(session: ApiSession) -> list[NamedRow]:
    """Fetch the volumes of all hosts, each with the names that a user may type: `HOST:NAME` and `NAME`.

    An anonymous volume that a container left behind can also be named by its description, which refers to that
    container. Each volume's JSON gets the extra keys `host` and `copies`, with names for `hostId` and `foundOn`.
    """
    hosts = {row["id"]: row.get("name") or row["hostname"] for row in session.list("host")}
    hosts[None] = "(none)"  # An unbound volume has no host yet.
    found = []
    for row in session.list("volume"):
        if (host := hosts.get(row["hostId"])) is not None:
            known = filter(None, (row["description"], row["alias"], row["name"] or row["externalId"] or row["id"]))
            names = tuple(each for name in known for each in (f"{host}:{name}", name))
            found.append(
                NamedRow({**row, "host": host, "copies": [hosts.get(each, each) for each in row["foundOn"]]}, names)
            )
    return sorted(found, key=lambda each: (each.row["name"] is None, each.names[::-1]))


def find_movable_volume(session: ApiSession, text: str) -> Json:
    """Return the Docker volume named by `text`, ignoring the copies that volume moves create or leave behind.

    Raises CliError for a host folder, or a volume that was never written to.
    """
    row = pick([each for each in list_volumes(session) if not each.row.get("copy")], text, "volume", session.where).row
    if row["externalId"] is None:
        why = "other programs may use a folder of a host" if row["isHostPath"] else "nothing was written to it"
        raise CliError(f"{clean(text)} cannot move", why, "see Moving a volume in docs/guides/hosts.md")
    return row
