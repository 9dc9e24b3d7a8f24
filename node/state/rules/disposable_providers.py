"""The rule that one container's label `corral.move=always` cannot give up the data of another. Pure.

A *provider* is a container whose volumes others of its unit inherit through `volumes_from`. From feature level 5, it
may have that label only if all of them consent, and the state refuses any other config. In older services the leader
changes the label's value to `suspended`, which has no effect, so all rules for data apply. A suspended label cannot be
deployed again: if its volumes hold code, they would hide the new image's, so the user must say which it is.
"""

from collections.abc import Iterator, Mapping, Sequence

from msgspec.structs import replace

from node.model import Host, LaunchConfig, RefusedError, Service, Sidekick, State
from node.state.launch_history import versions_of
from node.state.resources.inherited_mounts import provider_names, unit_by_name
from node.state.resources.neighbours import path_of
from node.state.resources.volumes import MAX_NAME, MOVE_LABEL, local_data, may_lose_data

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


def needs_suspension(state: State, service: Service) -> bool:
    """Whether the rule is in force, and an older service still breaks it."""
    return state.feature_level >= 5 and _lacks_consent(service)


def _awaits_level(state: State, service: Service) -> bool:
    """Whether a service breaks the rule, which is not yet in force."""
    return state.feature_level < 5 and service.removed is None and _lacks_consent(service)


def endangers_data(service: Service) -> bool:
    """Whether a provider lacks consent in the present version of a service."""
    return any(_unaccepted(unit_by_name(service.launch, service.sidekicks)))


def _lacks_consent(service: Service) -> bool:
    """Whether a provider lacks consent in any stored version of a service, since each can still have containers."""
    if not service.sidekicks:
        return False
    versions = [(each.launch, each.sidekicks) for each in versions_of(service)]
    versions += [(service.upgrade.previous, service.upgrade.previous_sidekicks)] if service.upgrade else []
    return any(any(_unaccepted(unit_by_name(*each))) for each in versions)


def level_blockers(state: State) -> Iterator[tuple[Service, str, str]]:
    """Yield each service that keeps the cluster below feature level 5, with a description and advice.

    During an upgrade or a move, a disposable provider has two different copies of its volumes. A suspension would
    record both as the service's data, and a later container could start on the outdated one. The same holds for
    `earlier_copies`, of which only the user knows whether they are the real data.
    """
    affected = [each for each in state.services.values() if _awaits_level(state, each)]
    if not affected:
        return
    wanted = {row.id: row for row in state.containers.values() if row.desired != "removed"}
    moving = {row.service_id: row for row in wanted.values() if row.replaces in wanted}
    earlier = {service_id: (host, name) for service_id, host, name in earlier_copies(state)}
    for service in affected:
        if service.upgrade is not None or service.id in moving:
            path, change = path_of(state, service.id), "upgrade" if service.upgrade else "move"
            what = f"the features of this release wait for the {change} of {path}, whose volumes get new rules"
            if service.upgrade:
                advice = f"if it works and has its data, run `node service finish {path}`; otherwise roll it back"
            else:
                new = moving[service.id].id
                advice = f"wait, or activate its old host and remove the new container: `node container rm 1i{new}`"
            yield service, what, advice
        elif service.id in earlier:
            host, name = earlier[service.id]
            yield (
                service,
                f"the features of this release wait for {path_of(state, service.id)}, which has left an earlier copy of"
                f" {name} on {host.name}",
                f"to keep the copy in use, save what you need of that one and run `node volume rm {host.name}:{name}`;"
                f" to return to it, remove the label {MOVE_LABEL}=always and deploy with --abandon-data",
            )


def earlier_copies(state: State) -> Iterator[tuple[int, Host, str]]:
    """Yield (service id, host, volume or folder) for each recorded copy that a provider without consent has left.

    These are from before its label, on hosts where the service no longer runs. Yields nothing from feature level 5.
    """
    affected = (each for each in state.services.values() if _awaits_level(state, each))
    providers = {each.id: suspended_providers(unit_by_name(each.launch, each.sidekicks)).values() for each in affected}
    records = {(name, owner) for owner, launches in providers.items() for each in launches for name in local_data(each)}
    if not records:
        return
    in_use = {(row.service_id, row.host_id) for row in state.containers.values() if row.desired != "removed"}
    running = {service_id for service_id, _ in in_use}
    for host in (each for each in state.hosts.values() if each.removed is None):
        for name, service_id in sorted(records.intersection(host.volumes)):
            if service_id in running and (service_id, host.id) not in in_use:
                yield service_id, host, name


def why_level_waits(state: State) -> str | None:
    """Return an error message for the first of the `level_blockers`, or None if there is none."""
    return next((f"{what}: {advice}" for _, what, advice in level_blockers(state)), None)


def suspended_providers(unit: Mapping[str, LaunchConfig]) -> dict[str, LaunchConfig]:
    """Return the new configs of the providers in `unit` that lack consent, by name."""
    names = sorted({provider for _, provider in _unaccepted(unit)})
    return {name: replace(unit[name], labels=unit[name].labels | {MOVE_LABEL: SUSPENDED}) for name in names}


def with_suspended_labels(service: Service) -> Service:
    """Return a service with `suspended_providers` in all its stored versions, which keep their numbers."""
    history, upgrade = [], service.upgrade
    for version in service.launch_history:
        launch, sidekicks = _suspend(version.launch, version.sidekicks)
        history.append(replace(version, launch=launch, sidekicks=sidekicks))
    if upgrade is not None:
        launch, sidekicks = _suspend(upgrade.previous, upgrade.previous_sidekicks)
        upgrade = replace(upgrade, previous=launch, previous_sidekicks=sidekicks)
    launch, sidekicks = _suspend(service.launch, service.sidekicks)
    return replace(service, launch=launch, sidekicks=sidekicks, launch_history=tuple(history), upgrade=upgrade)


def _suspend(launch: LaunchConfig, sidekicks: Sequence[Sidekick]) -> tuple[LaunchConfig, tuple[Sidekick, ...]]:
    new = suspended_providers(unit_by_name(launch, sidekicks))
    return new.get("", launch), tuple(replace(each, launch=new.get(each.name, each.launch)) for each in sidekicks)


def _unaccepted(unit: Mapping[str, LaunchConfig]) -> Iterator[tuple[str, str]]:
    """Yield the names of each container without consent and of each of its disposable providers.

    This includes providers that list no volumes, since their images may declare some.
    """
    disposable = {name for name, each in unit.items() if each.labels.get(MOVE_LABEL) == "always"}
    for name, each in unit.items() if disposable else ():
        if not may_lose_data(each) and each.labels.get(VOLUMES_FROM_LABEL) != "disposable":
            yield from ((name, provider) for provider in provider_names(each, unit) if provider in disposable)
