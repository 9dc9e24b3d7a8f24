"""Which stack has a volume, a secret, a network or an image tag, and so what a key for one stack may take.  Pure.

The state's records decide: the services and containers that use a thing, the owner and the users of a
volume, and a secret's owner. A name never overrides them. It matters only where no record names a stack: there a key
gets only the names that `node compose` gives its own stack, or it could take those of a later stack in advance. Some
of these fit a later stack too, as `shop_eu_db` does: that stack is then refused the name, whoever deploys it.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any

from node.model import Container, PullTask, Secret, Service, Stack, State
from node.model.casing import lowercase
from node.model.images import split_image
from node.model.local_images import is_mutable_tag
from node.state.confinement import data_of
from node.state.launch_history import versions_of
from node.state.protection import launches_in, moves_tag
from node.state.rules.backups import base_volume_name
from node.state.rules.networks import network_names
from node.state.tables.secret_files import secrets_by_name
from node.state.volumes.aliases import aliases_in

Use = tuple[str, str]
"""(API field, name) of a volume, a secret or a network. `NAME:rw` stands for writing to a volume."""

_UNKNOWN, _NO_STACK = 0, -1
"""In place of a stack's id: data without a recorded owner, and a stand-alone container."""
_NOUNS = {"dataVolumes": "volume", "secrets": "secret", "networks": "network"}


def why_not_owned(state: State, stack: Stack, written: Sequence[tuple[Any, Any]]) -> str | None:
    """Return why a key for `stack` may not write these (old, new) rows, which `state` includes; None if it may."""
    owners = _Owners(state, stack, {new.id: old for old, new in written if isinstance(new, Service)})
    for old, new in written:
        if refused := min((each for each in _wanted(state, stack, old, new) if not owners.allows(*each)), default=None):
            what = f"the {_NOUNS[refused[0]]} {refused[1][:60]!a} does not belong to the stack {stack.name}"
            return f"{what}, to which this key is limited: use a name that begins with {stack.name}_, or ask a member"
        for image in _pulled(old, new):
            if split_image(image) in owners.unpullable:
                why = "another stack runs an image that was built on a host under that tag"
                return f"a key for one stack cannot pull {image[:80]!a}, since {why}: use another tag, or ask a member"
    return None


def why_taken(state: State, written: Iterable[tuple[Any, Any]]) -> str | None:
    """Return why a stack may not begin to use a name as its own: another stack has it as its own already."""
    services = [(old, new) for old, new in written if isinstance(new, Service)]
    for old, new in services:
        stack = state.stacks[new.stack_id]
        if why := _why_renamed(state, stack, old, new):
            return why
        if "-" in stack.name:  # Otherwise no other stack's prefix begins its own.
            owners = _Owners(state, stack, {after.id: before for before, after in services})
            for field, name in sorted(_wanted(state, stack, old, new)):
                if other := owners.earlier_namesake(field, name):
                    what = f"the stack {other.name} has a {_NOUNS[field]} called {name[:60]!a} too"
                    return f"{what}, and the two would share it: give this one another name, or remove that one"
    return None


def _why_renamed(state: State, stack: Stack, old: Service | None, new: Service) -> str | None:
    """Return why a service may not begin to use a volume that is named after its stack, but renamed for another."""
    own = lowercase(stack.name)
    if old is not None and (old.launch, old.sidekicks) == (new.launch, new.sidekicks):
        return None
    added = (name for field, name in _wanted(state, stack, old, new) if field == "dataVolumes")
    names = {name for name in added if own in _prefixes(name)}
    owned = {row.name for row in state.volumes.values() if row.owner == stack.id} if names else set()
    for name, alias in aliases_in(state, stack.environment_id).items() if names else ():
        if name in names - owned - stack.volume_aliases.keys() and own not in _prefixes(alias):
            what = f"{name[:60]} is Docker's name for another stack's renamed volume {alias[:60]}"
            return f"{what}: give this stack or this volume another name"
    return None


def _prefixes(name: str) -> set[str]:
    """Return the stacks for which `node compose` could choose `name`. The project `a_b` is the stack `a-b`."""
    return {lowercase(name[:at]).replace("_", "-") for at, char in enumerate(name) if char in "_."}


def _uses(state: State, row: Service | Container) -> set[Use]:
    networks = network_names(row, state.stacks[row.stack_id].name) if isinstance(row, Service) else ()
    return data_of(row) | {("networks", name) for name in networks}


def _wanted(state: State, stack: Stack, old: Any, new: Any) -> set[Use]:
    """Return what the change of a row needs to own. `NAME:rw` of a secret stands for changing it."""
    if isinstance(new, Service):
        default = ("networks", f"{lowercase(stack.name)}_default")
        return _uses(state, new) - (_uses(state, old) if old else set()) - {default}
    is_unowned_secret = isinstance(new, Secret) and (old or new).owner != stack.id
    return {("secrets", f"{new.name}:rw")} if is_unowned_secret else set()


def _pulled(old: Any, new: Any) -> set[str]:
    """Return the tags that the change of a row makes hosts replace by a registry's image."""

    def tags(row: object) -> set[str]:
        if isinstance(row, Service):
            return {each.image for each in launches_in(row) if moves_tag(each)}
        return {row.image} if isinstance(row, PullTask) else set()

    return set(filter(is_mutable_tag, tags(new) - tags(old)))


class _Owners:
    """The records of one environment before a command, as they concern `stack`. Each is read when it is needed."""

    def __init__(self, state: State, stack: Stack, replaced: Mapping[int, Service | None]) -> None:
        """`replaced` has the earlier rows of the services that the command has written, by id."""
        self._state, self._stack, self._replaced = state, stack, replaced

    def allows(self, field: str, access: str) -> bool:
        """Return whether the stack may have one more use of a volume, a secret or a network."""
        name = base_volume_name(access.removesuffix(":rw"))
        if (field, access) in self._own_uses:
            return True
        holders = self._holders.get((field, name), set())
        if holders - {self._stack.id, _UNKNOWN}:
            return False
        # What a member has given the stack to read is not its own.
        if self._stack.id in holders and (field, name) not in self._own_uses:
            return True
        return self._namesake(name) == self._stack.id

    def earlier_namesake(self, field: str, access: str) -> Stack | None:
        """Return a stack with a key of its own that has taken a name before this one, which the name fits better."""
        name = base_volume_name(access)
        if len(prefixes := _prefixes(name)) < 2 or self._namesake(name) != self._stack.id:
            return None
        holders = self._holders.get((field, name), set())
        stacks = (self._state.stacks.get(each) for each in sorted(holders) if self._stack.id not in holders)
        # In a stack that only members change, the name was their choice.
        limited = {*self._state.git_sources, *(key.stack_id for key in self._state.api_keys.values())}
        return next((each for each in stacks if each and each.id in limited and lowercase(each.name) in prefixes), None)

    def _rows(self) -> Iterator[Service | Container]:
        services = (self._replaced.get(key, row) for key, row in self._state.services.items())
        alone = (row for row in self._state.containers.values() if row.service_id is None)
        rows: list[Service | Container | None] = [*services, *alone]
        return (row for row in rows if row and row.environment_id == self._stack.environment_id and row.removed is None)

    @cached_property
    def _own_uses(self) -> set[Use]:
        rows = (row for row in self._rows() if isinstance(row, Service) and row.stack_id == self._stack.id)
        return {use for row in rows for use in _uses(self._state, row)}

    @cached_property
    def _holders(self) -> Mapping[Use, set[int]]:
        """The ids of the stacks that have each thing."""
        state, environment_id, found = self._state, self._stack.environment_id, defaultdict[Use, set[int]](set)
        for row in self._rows():
            for field, name in _uses(state, row):
                found[field, base_volume_name(name)].add(row.stack_id or _NO_STACK)
        for volume in (each for each in state.volumes.values() if each.environment_id == environment_id):
            users = (state.services.get(each) for each in volume.service_ids)
            stacks = (state.stacks.get(volume.owner), *(user and state.stacks[user.stack_id] for user in users))
            ids = (each.id if each and each.removed is None else _UNKNOWN for each in stacks)
            found["dataVolumes", base_volume_name(volume.name)].update(ids if volume.state != "unbound" else ())
        for name, secret in secrets_by_name(state, environment_id).items():
            key = "secrets", base_volume_name(name)
            found[key] = {secret.owner} if secret.owner else found[key] | {_UNKNOWN}
        return found

    def _namesake(self, name: str) -> int | None:
        """Return the stack that fits `name` best."""
        prefixes = _prefixes(name)
        stacks = (row for row in self._state.stacks.values() if row.environment_id == self._stack.environment_id)
        fitting = [(len(row.name), row.id) for row in stacks if row.removed is None and lowercase(row.name) in prefixes]
        return max(fitting)[1] if fitting else None

    @cached_property
    def unpullable(self) -> set[tuple[str, str, str]]:
        """The `split_image` of each tag under which others run an image that was built on a host."""
        found = set[str]()
        for row in (row for row in self._rows() if row.stack_id != self._stack.id):
            if isinstance(row, Container):
                builds = [(row.launch.image, row.build)] if row.build else []
            else:
                builds = [pair for version in versions_of(row) for pair in version.builds.items()]
            found.update(image for image, build in builds if not build.digest)
        return set(map(split_image, found))
