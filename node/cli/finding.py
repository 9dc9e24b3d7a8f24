"""Resolves container and service names from the command line to containers, and checks which actions they allow.

The containers of a service are looked up on demand, since they may change.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from http import HTTPStatus

from node.cli.errors import CliError
from node.cli.names import (
    MAX_LISTED,
    AmbiguousName,
    NamedRow,
    NameNotFound,
    candidates_of,
    is_sidekick,
    pick,
    pick_serving,
)
from node.cli.session import ApiSession
lazy from node.cli.client import ApiFailure


@dataclass(frozen=True, slots=True)
class Selection:
    """The containers and services that the user named on the command line, without duplicates."""

    containers: tuple[NamedRow, ...]
    """Containers that were named directly, not through their service."""
    services: tuple[NamedRow, ...]


def find_named(session: ApiSession, texts: Iterable[str]) -> Selection:
    """Resolve each of `texts` (a name, an id or a prefix of either) to a container or a service.

    An exact name or id wins over a prefix; among equally good matches, a container wins over a service. Raises
    NameNotFound or AmbiguousName.
    """
    rows = candidates_of(session.list("container"))
    containers: dict[str, NamedRow] = {}
    services: dict[str, NamedRow] = {}
    for text in texts:
        container, service = _find(session, rows, text)
        if container is not None:
            containers[container.id] = container
        elif service is not None:
            services[service.id] = service
    return Selection(tuple(containers.values()), tuple(services.values()))


def _find(session: ApiSession, rows: Sequence[NamedRow], text: str) -> tuple[NamedRow, None] | tuple[None, NamedRow]:
    """Return the matching container or service. Full names win over prefixes, and containers over services."""
    missing: CliError | None = None
    container = None
    try:
        container = pick_serving(rows, text, session.where)
    except (NameNotFound, AmbiguousName) as error:
        missing = error
    if container is not None and container.is_full(text):
        return container, None
    services = session.candidates("service")
    if len(exact := [each for each in services if text in (each.id, *each.names)]) == 1:
        return None, exact[0]
    if container is not None:
        return container, None
    try:
        return None, pick(services, text, "service", session.where)
    except (NameNotFound, AmbiguousName) as also_missing:
        raise (also_missing if "/" in text or missing is None else missing) from None


def find_running(session: ApiSession, text: str, *, or_stopped: bool = False) -> NamedRow:
    """Return the container that `text` names, in any state, or a running container of the service it names.

    With `or_stopped`, a service's stopped container is returned if none runs. Raises CliError if none qualifies.
    """
    named = find_named(session, [text])
    if named.containers:
        return named.containers[0]
    service = named.services[0]
    found = containers_of(session, service)
    for each in sorted(found, key=lambda each: (each.row.get("state") != "running", is_sidekick(each.row))):
        if each.row.get("state") == "running" or (or_stopped and each.row.get("state") == "stopped"):
            return each
    states = ", ".join(f"{each.names[0]} is {each.row.get('state')}" for each in found[:MAX_LISTED])
    try_ = f"see `node service inspect {service.names[0]}`"
    raise CliError(f"no container of {service.names[0]} is running", states or "it has none", try_)


def check_role(session: ApiSession, noun: str, found: NamedRow, action: str) -> None:
    """Find out whether the user's role forbids `action` on the resource `found`; if so, raise the API's 403 error.

    `noun` is the resource's type. If the API lists any action besides `logs` for the resource, nothing is checked.
    Otherwise either the user's role or the resource's state may be hiding the actions. To tell which, this function
    really POSTs `action`, and ignores every API error except 403.
    """
    if set(found.row.get("actions") or ()) <= {"logs"}:
        try:
            session.act(noun, found.id, action)
        except ApiFailure as failure:
            if failure.status == HTTPStatus.FORBIDDEN:
                raise


def require_action(container: NamedRow, action: str, what: str) -> None:
    """Raise CliError with the message `what` if the container's state does not allow `action`."""
    if action not in (container.row.get("actions") or {}):
        name, state = container.names[0], container.row["state"]
        remedies = {
            "stopped": f"`node container start {name}`",
            "paused": f"`docker unpause` on its host, or `node container restart {name}`",
        }
        raise CliError(what, f"it is {state}", remedies.get(state, f"see `node logs {name}` and `node container ls`"))


def containers_of(session: ApiSession, service: NamedRow) -> list[NamedRow]:
    """Return the containers that a service has now."""
    return candidates_of(session.client.list(f"{session.path('service', service.id)}/instances"))


def all_containers(session: ApiSession, named: Selection) -> list[NamedRow]:
    """Return the containers in `named` and the current containers of its services, without duplicates."""
    own = (each for service in named.services for each in containers_of(session, service))
    return list({each.id: each for each in (*named.containers, *own)}.values())


def replaced_among(containers: Sequence[NamedRow]) -> set[str]:
    """Return the ids of containers that an upgrade has replaced: stopped, while another of the same name runs."""
    running = {each.names[0] for each in containers if each.row.get("state") == "running"}
    return {each.id for each in containers if each.row.get("state") == "stopped" and each.names[0] in running}
