"""schema-differences.md: where the generated schemas differ from the captured ones of Rancher 1.0, and why."""

from node.api.definitions import BY_ID
from tests.node.api.differences import CAPTURED, DIFFERENCES

_HEAD = """# Differences from Rancher 1.0's schemas

This page lists every difference between the schemas of Corral and those of Rancher 1.0, with the reason. The schemas
are generated from `node/api/definitions`. A test compares them with two schema documents that were recorded from
Rancher 1.0, one of an administrator and one of an environment's key. It fails if a difference is not on this page, or
if a row here matches nothing. `scripts/docs` writes this page.

*missing* means that only Rancher has it, and *extra* that only Corral has it. `field x.y` means that attribute y of
field x differs.

## Differences of types that are served

| difference (a regular expression) | why |
|---|---|
"""

RULES = (
    (
        "a project has no name, or one of its own",
        "`--env NAME` must mean one environment. Rancher allowed several with the same name",
    ),
    (
        "containers with the same name share it in DNS: it answers with the addresses of all that run",
        "names of containers need not be unique, as in Rancher, and a service's name works the same way. On one host "
        "Docker wants a name of its own for each, so there the second is called by its uuid",
    ),
    (
        "a container's name has up to 63 letters, digits, `-` and `_`",
        "it is a name in DNS, where `web.shop` would answer for the service web of the stack shop. Rancher took any",
    ),
    (
        "`cpuShares` below 2 or above 262144 count as these bounds",
        "Linux has no others, and today's engines would not start the container",
    ),
    (
        "lists leave out members and service links at once when they are removed, not after 300 seconds",
        "clients send back all that they have read, and the removed ones would return",
    ),
)
"""What clients may notice beyond the schemas, each with the reason."""


def render_differences() -> str:
    """Return the whole page."""
    rows = [f"| `{_cell(pattern)}` | {reason} |" for pattern, reason in DIFFERENCES]
    types = [
        f"| {name} | {_place(name, why)} |" for name, why in sorted(CAPTURED.items(), key=lambda item: item[0].lower())
    ]
    return (
        _HEAD
        + "\n".join(rows)
        + "\n\n## Differences of rules\n\n| rule | why |\n|---|---|\n"
        + "\n".join(f"| {rule} | {why} |" for rule, why in RULES)
        + "\n\n## Every type of Rancher 1.0\n\n| type | here |\n|---|---|\n"
        + "\n".join(types)
        + "\n"
    )


def _place(name: str, why: str | None) -> str:
    if name not in BY_ID:
        return f"not here: {why}"
    later = BY_ID[name].later
    return (
        "described" if BY_ID[name].rows is None else "served" if later is None else f"served; none can be made: {later}"
    )


def _cell(pattern: str) -> str:
    return pattern.replace("|", "\\|")
