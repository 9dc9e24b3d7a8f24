"""Chooses the CPU architecture for which an image is built, in an environment whose hosts have several."""

from collections import Counter
from collections.abc import Iterable, Iterator

from node.cli.compose.stack import RemoteStack
from node.cli.local_images import ImageInventory
from node.cli.names import REMOVED_STATES
from node.compose.hosts import allowed_hosts
from node.compose.project import Project
from node.model import ServiceConfig
from node.model.local_images import architecture_of
from node.state.units import launches_of
from node.state.volumes.needs import local_data


def pick_architecture(
    project: Project, stack: RemoteStack, inventory: ImageInventory, image: str, last_build: str | None
) -> str | None:
    """Return the architecture that suits the services with the built `image`; None if all hosts have the same.

    Placement rules count first, then where data is, `platform`, the last build, and the number of hosts.
    """
    if len(set(inventory.architectures.values())) < 2:
        return None
    active = (kind for key, kind in inventory.architectures.items() if inventory.is_active(key))
    configs = (each.config for each in project.services.values())
    users = [each for each in configs if any(one.image == image for one in launches_of(each.launch, each.sidekicks))]
    launches = (one for each in users for one in launches_of(each.launch, each.sidekicks) if one.image == image)
    wishes = [{inventory.architectures.get(key, "") for key in keys} for keys in _usable_hosts(users, stack)]
    wishes += [set(each.platform.split("/")) for each in launches if each.platform]
    left = [kind for kind, _ in Counter(active).most_common()]
    for wish in (*wishes, {architecture_of(last_build or "")}):
        left = [kind for kind in left if kind in wish] or left
    return next(iter(left), None)


def _usable_hosts(services: Iterable[ServiceConfig], stack: RemoteStack) -> Iterator[set[str]]:
    """Yield for each service the ids of the hosts that its rules allow, and of those that have its data."""
    hosts, volumes = stack.hosts(), stack.session.list("volume", removed_null="")
    stack.refresh(with_containers=True)
    for config in services:
        yield {f"1h{each.id}" for each in allowed_hosts(config, hosts)}
        data = {name for launch in launches_of(config.launch, config.sidekicks) for name in local_data(launch)}
        yield {each["hostId"] for each in volumes if each["name"] in data}
        if (row := stack.find(config.name)) and row.get("anonymousVolumes"):
            yield {each["hostId"] for each in row.get("instances") or () if each["state"] not in REMOVED_STATES}
