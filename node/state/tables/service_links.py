"""Command handlers for service links, the aliases under which one service finds another.

A link is stored in the row of the service that uses it, and points to a service of the same environment.
"""

import re

import msgspec

from node.commands import AddServiceLink, RemoveServiceLink, SetServiceLinks
from node.model import Done, RefusedError, Service, ServiceLink, WantedLink
from node.model.casing import lowercase
from node.state.handlers import handles
from node.state.rules.configs import RESERVED_CONTAINER_NAMES
from node.state.tables.services import changeable_service
from node.state.traffic.balancers import check_balancer, check_link_rules
from node.state.txn import Txn

MAX_LINKS = 256
"""Maximum number of links per service."""
MAX_ENVIRONMENT_LINKS = 1 << 18
"""Maximum number of links per environment. The API enforces it; name resolution ignores links beyond it."""
MAX_ALIAS = 128
"""Maximum length of a link's name, in characters."""
_ALIAS = re.compile(r"[a-zA-Z0-9_](?:[a-zA-Z0-9_-]{0,61}[a-zA-Z0-9_])?\Z")


def lookup_name(name: str) -> str:
    """Return the DNS name for a link's name: Rancher's `STACK/SERVICE` becomes `SERVICE.STACK`; others stay."""
    stack, slash, service = name.partition("/")
    return f"{service}.{stack}" if slash else name


@handles(SetServiceLinks)
def set_service_links(txn: Txn, command: SetServiceLinks) -> Done:
    """Replace all links of a service. Links that it already has keep their ids.

    An existing link is accepted even if its target is being removed, since clients send back the list that they read.
    """
    row = changeable_service(txn, command.id)
    existing = {(link.service_id, link.name): link for link in row.links}
    if len({(each.service_id, each.name) for each in command.links}) < len(command.links):
        advice = "give one of them another name" if row.balancer is None else "put all rules for a target into one"
        raise RefusedError("NotUnique", f"two links are equal: {advice}", "serviceLinks")
    links = []
    for wanted in command.links:
        link = existing.get((wanted.service_id, wanted.name))
        if link is None:
            _check_link(txn, row, wanted)
        links.append(_with_rules(row, link or _new_link(txn, wanted), wanted))
    return _put(txn, row, tuple(links))


@handles(AddServiceLink)
def add_service_link(txn: Txn, command: AddServiceLink) -> Done:
    """Add one link. If the link exists, only its load balancer rules (`ports`) are replaced."""
    row = changeable_service(txn, command.id)
    _check_link(txn, row, command.link)
    wanted, links = command.link, row.links
    if not any(_is_same(link, wanted) for link in links):
        links += (_new_link(txn, wanted),)
    return _put(txn, row, tuple(_with_rules(row, link, wanted) if _is_same(link, wanted) else link for link in links))


@handles(RemoveServiceLink)
def remove_service_link(txn: Txn, command: RemoveServiceLink) -> Done:
    """Remove a service's links to one target; if `command.link` has a name, only the link with that name.

    It is not an error if no link matches.
    """
    row = changeable_service(txn, command.id)
    wanted = command.link
    left = [link for link in row.links if link.service_id != wanted.service_id or wanted.name not in ("", link.name)]
    return _put(txn, row, tuple(left))


def copy_links_to_successor(txn: Txn, old: Service, new: Service) -> None:
    """Give every service that links to `old` an additional link to `new` under the same alias.

    Load balancers get copies of their rules for `old` that point to `new`.
    """
    for row in list(txn.table(Service).values()):
        if row.removed is not None or row.environment_id != old.environment_id:
            continue
        if row.balancer is not None:
            _copy_balancer_rules(txn, row, old, new)
            continue
        names = [link.name or old.name for link in row.links if link.service_id == old.id]
        known = {link.name for link in row.links if link.service_id == new.id}
        more = [WantedLink(service_id=new.id, name=name) for name in names if name not in known]
        if more and row.id != new.id:
            _put(txn, row, (*row.links, *(_new_link(txn, each) for each in more)))


def _copy_balancer_rules(txn: Txn, row: Service, old: Service, new: Service) -> None:
    """Give a balancer the links and rules that it has for `old` once more, for `new`."""
    assert row.balancer is not None
    rules = row.balancer.port_rules
    copies = [msgspec.structs.replace(each, service_id=new.id) for each in rules if each.service_id == old.id]
    link = next((each for each in row.links if each.service_id == old.id), None)
    if row.id == new.id or not (copies or link):
        return
    config = msgspec.structs.replace(row.balancer, port_rules=tuple(dict.fromkeys((*rules, *copies))))
    links = row.links
    if link is not None and all(each.service_id != new.id for each in links):
        links += (_new_link(txn, WantedLink(service_id=new.id, ports=link.ports)),)
    changed = msgspec.structs.replace(row, balancer=config)
    txn.put(changed)
    _put(txn, changed, links)


def _with_rules(row: Service, link: ServiceLink, wanted: WantedLink) -> ServiceLink:
    if wanted.ports and row.balancer is None:
        raise RefusedError("InvalidOption", f"{row.name} is no load balancer: its links have no rules", "ports")
    check_link_rules(wanted.ports)
    return msgspec.structs.replace(link, ports=wanted.ports)


def _put(txn: Txn, row: Service, links: tuple[ServiceLink, ...]) -> Done:
    if len(links) > MAX_LINKS:
        raise RefusedError("MaxLimitExceeded", f"a service has at most {MAX_LINKS} links", "serviceLinks")
    changed = msgspec.structs.replace(row, links=links)
    if not set(links) < set(row.links):
        check_balancer(txn.table(Service), changed)
    if links != row.links:
        txn.put(changed)
    return Done("service", row.id)


def _is_same(link: ServiceLink, wanted: WantedLink) -> bool:
    return (link.service_id, link.name) == (wanted.service_id, wanted.name)


def _new_link(txn: Txn, wanted: WantedLink) -> ServiceLink:
    return ServiceLink(id=txn.next_id(ServiceLink), created=txn.at, **msgspec.structs.asdict(wanted))


def _check_link(txn: Txn, row: Service, wanted: WantedLink) -> None:
    target = txn.table(Service).get(wanted.service_id)
    if target is None or target.environment_id != row.environment_id or target.removed is not None:
        raise RefusedError("InvalidReference", f"the environment has no service 1s{wanted.service_id}", "serviceId")
    if target.state == "removing":
        raise RefusedError("InvalidReference", f"service {target.name} is being removed", "serviceId")
    if target.id == row.id and row.balancer is not None:
        raise RefusedError("InvalidReference", f"{row.name} cannot be its own target", "serviceId")
    if not wanted.name:
        return
    if len(wanted.name) > MAX_ALIAS:
        raise RefusedError("MaxLengthExceeded", f"a link's name has at most {MAX_ALIAS} characters", "name")
    if not all(_ALIAS.match(label) for label in lookup_name(wanted.name).split(".")):
        message = f"expected a name that can be looked up, such as db or db.internal, got {wanted.name!a}"
        raise RefusedError("InvalidCharacters", message, "name")
    if lowercase(wanted.name) in RESERVED_CONTAINER_NAMES:
        raise RefusedError("InvalidOption", f"the name {wanted.name} is kept for a service of Corral", "name")
