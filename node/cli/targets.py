"""CLI options and table columns for the selectors of a service and the targets of an external service."""

from collections.abc import Callable, Sequence
from typing import Any, TypeVar

import click

from node.cli.output import Column

Json = dict[str, Any]
F = TypeVar("F", bound=Callable[..., Any])

WITHOUT_CONTAINERS = {"dnsService": "an alias", "externalService": "an external service"}
_SELECTORS = {"selectorLink": "link", "selectorContainer": "container"}


def selector_options(*, containers: bool = True) -> Callable[[F], F]:
    """Add --selector-link, and --selector-container for services that can adopt containers."""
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
    """Return the API's fields for the selectors that were given; an empty one removes a selector."""
    return {name: text for name, text in zip(_SELECTORS, (link, container), strict=True) if text is not None}


def external_fields(targets: Sequence[str]) -> Json:
    """Return the API's fields for addresses or one host name."""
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
