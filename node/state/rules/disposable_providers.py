"""The rule that one container's label `corral.move=always` cannot give up the data of another. Pure.

A *provider* is a container whose volumes others of its unit inherit through `volumes_from`. It may have that label only
if all of them consent. Where a stored service lacked that consent, the migration has changed the label's value to
`suspended`, which has no effect. A suspended label cannot be deployed again: if its volumes hold code, they would hide
the new image's, so the user must say which it is.
"""

from collections.abc import Iterator, Mapping, Sequence

from node.model import LaunchConfig, RefusedError, Sidekick
from node.state.resources.inherited_mounts import provider_names, unit_by_name
from node.state.resources.volumes import MAX_NAME, MOVE_LABEL, may_lose_data

VOLUMES_FROM_LABEL = "corral.volumes_from"
"""A container's label: with `disposable` it accepts providers that may lose their data, and keeps its own volumes."""
SUSPENDED = "suspended"
"""The value of MOVE_LABEL that replaces `always` in a provider that lacks consent."""


def check_providers(service: str, launch: LaunchConfig, sidekicks: Sequence[Sidekick]) -> None:
    """Raise RefusedError if a provider's label lacks the consent of a container, or is suspended."""
    for names in _unaccepted(unit_by_name(launch, sidekicks)):
        writer, provider = ((each or service)[:MAX_NAME] for each in names)
        message = (
            f"{writer} has `volumes_from` {provider}, whose volumes would be neither kept nor backed up because of its"
            f" label {MOVE_LABEL}=always: if they hold data, remove that label; if they hold only code or a cache, give"
            f" {writer} the label {VOLUMES_FROM_LABEL}=disposable"
        )
        raise RefusedError("InvalidOption", message, "labels")
    if explanation := explain_suspension(service, launch, sidekicks):
        raise RefusedError("InvalidOption", ": ".join(explanation), "labels")


def explain_suspension(service: str, launch: LaunchConfig, sidekicks: Sequence[Sidekick]) -> tuple[str, str] | None:
    """Return a description of a unit's first suspended label and the advice for it, or None if it has none."""
    for name, each in unit_by_name(launch, sidekicks).items():
        if each.labels.get(MOVE_LABEL) == SUSPENDED:
            provider = f"{service}/{name}".rstrip("/")
            return (
                f"the label {MOVE_LABEL}=always of {provider} is suspended, as other containers have `volumes_from` it",
                "in the compose file (`node stack export` writes one), remove the label if its volumes hold data; if"
                f" they hold only code or a cache, use always and add {VOLUMES_FROM_LABEL}=disposable to each service"
                " with that `volumes_from`; then run `node compose up -d`",
            )
    return None


def _unaccepted(unit: Mapping[str, LaunchConfig]) -> Iterator[tuple[str, str]]:
    """Yield the names of each container without consent and of each of its disposable providers.

    This includes providers that list no volumes, since their images may declare some.
    """
    disposable = {name for name, each in unit.items() if each.labels.get(MOVE_LABEL) == "always"}
    for name, each in unit.items() if disposable else ():
        if not may_lose_data(each) and each.labels.get(VOLUMES_FROM_LABEL) != "disposable":
            yield from ((name, provider) for provider in provider_names(each, unit) if provider in disposable)
