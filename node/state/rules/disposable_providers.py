"""The rule that one container's label `corral.move=always` cannot give up the data of another. Pure.

A *provider* is a container whose volumes others of its unit inherit through `volumes_from`. From feature level 5, it
may have that label only if all of them consent, and the state refuses any other config. In older services the leader
changes the label's value to `suspended`, which has no effect, so all rules for data apply. A suspended label cannot be
deployed again: if its volumes hold code, they would hide the new image's, so the user must say which it is.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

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
    earlier = {each.service.id: each for each in earlier_copies(state)}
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
            yield service, *_explain_earlier_copy(state, earlier[service.id])


class EarlierCopy(NamedTuple):
    """A recorded volume or folder of a provider without consent, on a host where its service does not run."""

    service: Service
    host: Host
    name: str
    is_replaced: bool
    """Whether a provider has started on another host; otherwise this may be the only copy."""


def earlier_copies(state: State) -> Iterator[EarlierCopy]:
    """Yield the copies that would attract a provider once its label is suspended; none from feature level 5."""
    users = defaultdict[tuple[int, str], list[tuple[Service, str]]](list)
    for service in (each for each in state.services.values() if _awaits_level(state, each)):
        for provider, launch in suspended_providers(unit_by_name(service.launch, service.sidekicks)).items():
            for name in local_data(launch):
                users[service.environment_id, name].append((service, provider))
    if not users:
        return
    started = defaultdict[tuple[int | None, str], set[int | None]](set)
    for row in (each for each in state.containers.values() if each.desired != "removed" and each.seen.starts):
        started[row.service_id, row.sidekick].add(row.host_id)
    for host in (each for each in state.hosts.values() if each.removed is None):
        for name, _ in host.volumes:
            for service, provider in users.get((host.environment_id, name), ()):
                if host.id not in (in_use := started[service.id, provider]):
                    yield EarlierCopy(service, host, name, is_replaced=bool(in_use))


def _explain_earlier_copy(state: State, copy: EarlierCopy) -> tuple[str, str]:
    what = (
        f"the features of this release wait for {path_of(state, copy.service.id)}, which does not use the copy of"
        f" {copy.name} on {copy.host.name}, although that may be its original data"
    )
    keep = "start it on the host with its current data"
    if copy.is_replaced:
        keep = f"if `node volume ls` shows no user of that copy, run `node volume rm {copy.host.name}:{copy.name}`"
    return what, (
        f"{keep}; to return to that copy, deploy without {MOVE_LABEL}=always and with --abandon-data; if the volumes"
        f" hold no data, give the containers with `volumes_from` the label {VOLUMES_FROM_LABEL}=disposable"
    )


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
