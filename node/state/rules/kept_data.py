"""A service does not lose sight of its data by accident: not in an upgrade, and not when its stack is renamed.

Docker makes an empty volume or folder for each name that it does not know, so a changed name is no error there.
"""

from collections.abc import Collection, Iterable, Sequence

from node.model import LaunchConfig, RefusedError, Service, ServiceConfig, Sidekick, Stack
from node.state.resources.slot_volumes import takes_over
from node.state.resources.volumes import MAX_NAME, START_FIRST_LABEL, may_lose_data, mounts_with_targets, sources_of
from node.state.units import launches_of

MAX_NAMED = 5


def abandoned_data(
    old: ServiceConfig, launch: LaunchConfig, sidekicks: Sequence[Sidekick], anonymous: Collection[str]
) -> str:
    """Return the data that a service writes to and would lack after an upgrade, in one line; empty if there is none.

    Data at another path is lacking too, since the program looks at the old one: it is named as `source:path`.
    `anonymous` are the paths of its anonymous volumes with data.  With `corral.move=always` there is none to keep.
    """
    new = {each.name.lower(): each.launch for each in sidekicks}
    pairs = [(old.launch, launch), *((each.launch, new.get(each.name.lower(), each.launch)) for each in old.sidekicks)]
    mounted = {(name, path) for _, after in pairs for name, path, _ in mounts_with_targets(after.data_volumes)}
    sources = {name for name, _ in mounted}
    found = list[str]()
    for before, after in pairs:
        if not may_lose_data(before) and not may_lose_data(after):
            found += (
                f"{name}:{path}" if name in sources else name
                for name, path, writes in mounts_with_targets(before.data_volumes)
                if writes and (name, path) not in mounted
            )
            found += (
                f"VOLUME {each}" for each in anonymous if takes_over(before, each) and not takes_over(after, each)
            )
    names = [name[:MAX_NAME] for name in dict.fromkeys(found)]
    return ", ".join(names[:MAX_NAMED]) + (f" and {len(names) - MAX_NAMED} more" if len(names) > MAX_NAMED else "")


def check_successor(old: Service, new: Service) -> None:
    """Raise RefusedError if a service and the one that replaces it write to the same data: both run for a while."""
    if new.launch.labels.get(START_FIRST_LABEL) != "always" and (both := _written_by(old) & _written_by(new)):
        message = (
            f"{old.name} and {new.name} would both write to {min(both)[:MAX_NAME]}: upgrade {old.name} itself, which"
            f" stops it first, or give {new.name} the label {START_FIRST_LABEL}=always"
        )
        raise RefusedError("InvalidOption", message, "toServiceId")


def _written_by(service: Service) -> set[str]:
    launches = launches_of(service.launch, service.sidekicks)
    return {name for launch in launches for name, writes in sources_of(launch).items() if writes}


def check_rename(stack: Stack, name: str, services: Iterable[Service]) -> None:
    """Raise RefusedError if compose files would mean other volumes under the new name of their stack."""
    launches = (launch for each in services for launch in launches_of(each.launch, each.sidekicks))
    prefix = f"{stack.name.lower()}_"
    volume = next((each for launch in launches for each in launch.named_volumes if each.startswith(prefix)), None)
    if volume is not None and name.lower() != stack.name.lower():
        volume = volume[:MAX_NAME]
        message = (
            f"the volume {volume} is named after stack {stack.name}, so its files would get an empty one: keep the"
            f" name, or remove the stack and make a new one whose files declare the volume with `name: {volume}`"
        )
        raise RefusedError("InvalidOption", message, "name")
