"""CLI options and table columns for the selectors of a service and the targets of an external service.

A selector is a condition on labels. A service links to the services that match its link selector, and its DNS name also
resolves to the containers that match its container selector. An external service is a DNS name for targets outside the
cluster: IP addresses or one host name. A `row` is a service's JSON object in the API.
"""

from collections.abc import Callable, Sequence
from typing import Any

import click

from node.cli.output import Column

Json = dict[str, Any]

WITHOUT_CONTAINERS = {"dnsService": "an alias", "externalService": "an external service"}
"""The API's kinds of service that run no containers, each with its description for messages."""
_SELECTORS = {"selectorLink": "link", "selectorContainer": "container"}


def selector_options[F: Callable[..., Any]](*, containers: bool = True) -> Callable[[F], F]:
    """Return a decorator that adds --selector-link and, if `containers` is true, --selector-container."""
    link = click.option(
        "--selector-link",
        metavar="SELECTOR",
        help="Link to the services that match this label selector, such as tier=db.",
    )
    adopt = click.option(
        "--selector-container",
        metavar="SELECTOR",
        help="Also resolve the service's name to containers that match this label selector.",
    )
    return lambda command: link(adopt(command) if containers else command)


def selector_fields(link: str | None, container: str | None = None) -> Json:
    """Return the API fields that set the two selectors. None leaves a selector unchanged, and "" removes it."""
    return {name: text for name, text in zip(_SELECTORS, (link, container), strict=True) if text is not None}


def external_fields(targets: Sequence[str]) -> Json:
    """Return the API fields that point an external service at `targets`; an empty dict if there are none."""
    if not targets:
        return {}
    if all(":" in each or each.replace(".", "").isdigit() for each in targets):
        return {"externalIpAddresses": list(targets), "hostname": None}
    if len(targets) > 1:
        raise click.UsageError("give IPv4 addresses, or one host name")
    return {"externalIpAddresses": None, "hostname": targets[0]}


def external_targets(row: Json) -> list[str]:
    """Return the addresses or the host name of an external service."""
    return [*(row.get("externalIpAddresses") or ()), *filter(None, [row.get("hostname")])]


def describe_selectors(row: Json) -> str:
    """Return a service's selectors, such as `link: tier=db`."""
    return "; ".join(f"{word}: {row[name]}" for name, word in _SELECTORS.items() if row.get(name))


def selector_column(rows: Sequence[Json]) -> list[Column]:
    """Return a column for selectors if one of the services has any."""
    return [Column("SELECTORS", describe_selectors)] if any(map(describe_selectors, rows)) else []
