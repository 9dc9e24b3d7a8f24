"""Confinement: what a requester without privileges on hosts may change.  Pure.

Root on a manager administers the whole cluster, so an environment is a security boundary only while its members and
keys cannot become root. They are *confined* unless an administrator has allowed host privileges for the environment. A
key for one stack is always confined.

The rule judges the rows that a command has written, whatever the command is, and refuses types of rows that it does not
know. node.api.resources.privileged covers the operations that write no rows. See docs/concepts/security.md, "Host
privileges".
"""

from collections.abc import Iterable
from typing import Any

from msgspec.structs import replace

from node import model as m
from node.model import Confinement, Container, Environment, RefusedError, Service, State
from node.model.casing import lowercase
from node.state.protection import Protection, host_privileges_of, is_harmless, launches_in
from node.state.rules.privileges import ANONYMOUS_VOLUME
from node.state.tables.members import find_account
from node.state.traffic.selectors import matches
from node.state.volumes.mounts import is_folder, sources_of

_ORDINARY_TYPES = (
    m.AlertReceiver, m.AlertSilence, m.ApiKey, m.Certificate, Container, m.Password, m.ProjectMember, m.PullTask,
    m.Registry, m.RegistryCredential, m.SecondFactor, m.Secret, Service, m.Stack, m.VolumeTask, m.DnsProvider,
    m.GitSource, m.Standby,
)  # fmt: skip
"""The types of rows that confined requesters may write."""
_ALTERNATIVES = {
    "dataVolumes": "use a named volume or a secret (for the time zone, the variable TZ), or ",
    "logConfig": "name the driver json-file or local, or ",
    "networkMode": "publish ports instead, or ",
}
"""How to do without a privilege, by API field."""


def is_accepted(state: State, environment: Environment) -> bool:
    """Return whether an administrator has created an environment, or has accepted it by giving it a host."""
    creator = find_account(state, environment.creator or 0)
    if environment.creator is None or (creator is not None and creator.kind == "admin"):
        return True
    return any(each.environment_id == environment.id and each.removed is None for each in state.hosts.values())


def allows_host_privileges(state: State, environment: Environment) -> bool:
    """Return whether the owners, members and keys of an environment may become root on its hosts."""
    return not environment.is_confined and is_accepted(state, environment)


def _advice(confinement: Confinement) -> str:
    if confinement.stack_id is not None:
        return "use other credentials than a key for one stack"
    return "ask an administrator to do this, or to run `node env update ENVIRONMENT --host-privileges`"


def needs_privileges(what: str, confinement: Confinement, alternative: str = "") -> str:
    """Return the message that refuses `what`, such as "changing a host", to a confined requester."""
    return f"{what} needs privileges on hosts, which you do not have here: {alternative}{_advice(confinement)}"


def why_read_only(state: State, protection: Protection, confinement: Confinement, row: object) -> str | None:
    """Return why a confined requester may not change or enter `row`, or None."""
    stack = state.stacks.get(confinement.stack_id or 0)
    if confinement.stack_id is not None and (stack is None or not _belongs_to(stack, row)):
        name = stack.name if stack else "for which it was made"
        limits = "its services and its own secrets, but no backups, volumes or one-off containers"
        return f"this key changes only the stack {name}, with {limits}: use another key"
    return protection.why_protected(state, row, "you", _advice(confinement))


def _belongs_to(stack: m.Stack, row: object) -> bool:
    match row:
        case m.Stack():
            return (row.id, row.name) == (stack.id, stack.name)  # With another name it would own other volumes.
        case m.Standby():
            return row.id == stack.id
        case Service() | Container():
            return row.stack_id == stack.id
        case m.Secret():
            return row.owner == stack.id or _is_named_after(stack, row.name, "_.")
    return isinstance(row, m.PullTask)


def _is_named_after(stack: m.Stack, name: str, separators: str = "_") -> bool:
    """Whether a name has the prefix that `node compose` gives it.  Names of stacks contain none of the separators."""
    return lowercase(name).startswith(tuple(lowercase(stack.name) + each for each in separators))


def check_confined(
    state: State, protection: Protection, confinement: Confinement, written: Iterable[tuple[Any, Any]]
) -> None:
    """Raise RefusedError unless a confined requester may make the changes in `written`, given as (old, new) rows.

    `state` includes the changes. `protection` is from before them, as for `Protection.check`.
    """
    selectors = _foreign_selectors(state, confinement)
    for old, new in (pair for pair in written if not is_harmless(*pair)):
        if new is None and isinstance(old, m.VolumeTask):
            continue  # A new task has made room.
        for row in filter(None, (old, new)):
            if why := why_read_only(state, protection, confinement, row):
                raise RefusedError("Forbidden", why)
        if not _is_ordinary(old, new):
            raise RefusedError("Forbidden", needs_privileges(f"changing {m.TABLE_OF[type(old or new)]}", confinement))
        if found := _find_privilege(state, new):
            field, value = found
            message = needs_privileges(f"{field} {value[:60]!a}", confinement, _ALTERNATIVES.get(field, ""))
            raise RefusedError("Forbidden", message, field)
        if confinement.stack_id is not None and isinstance(new, Service):
            _check_own_traffic(state, protection, old, new)
            _check_own_networks(state, selectors, old, new)


def _is_ordinary(old: Any, new: Any) -> bool:
    if isinstance(old, m.Host) and new is not None:  # The removal of a volume forgets that it was outdated.
        return bool(old == replace(new, outdated_volumes=old.outdated_volumes))
    return isinstance(old or new, _ORDINARY_TYPES)


def _find_privilege(state: State, row: object) -> tuple[str, str] | None:
    """Return an API field, with its value, by which `row` reaches into a host."""
    if isinstance(row, Service | Container):
        return next(host_privileges_of(row), None)
    if not isinstance(row, m.VolumeTask):
        return None
    if row.dead_host_id:
        return "deadHostId", f"1h{row.dead_host_id}"
    for each in row.volumes:
        # An anonymous volume that is no service's may belong to a privileged container.
        if is_folder(each.name) or (ANONYMOUS_VOLUME.match(each.name) and not each.service_id):
            return "volumes", each.title
    return None


def _check_own_traffic(state: State, protection: Protection, old: Service | None, new: Service) -> None:
    """Refuse load balancers, labels and ports that would get the private keys or the requests of other stacks."""
    if found := next((each for each in protection.objections(state, [(old, new)]) if not each.is_backup), None):
        raise RefusedError("Forbidden", f"a key for one stack gives no service {found.summary}: ask a member")


def _foreign_selectors(state: State, confinement: Confinement) -> set[str]:
    """Return the container selectors of the other stacks in the environment, for a key that is limited to one."""
    if (stack := state.stacks.get(confinement.stack_id or 0)) is None:
        return set()
    rows = (row for row in state.services.values() if row.selector_container and row.removed is None)
    return {
        row.selector_container
        for row in rows
        if row.environment_id == stack.environment_id and row.stack_id != stack.id
    }


def _check_own_networks(state: State, selectors: set[str], old: Service | None, new: Service) -> None:
    """Refuse to give a service a new way into the isolated stacks of others."""
    before = _ways_out(state, selectors, old) if old else set()
    if added := _ways_out(state, selectors, new) - before:
        raise RefusedError("Forbidden", f"a key for one stack gives no service {min(added)}: ask a member")


def _ways_out(state: State, selectors: set[str], row: Service) -> set[str]:
    """Describe each setting of a service that can make it a peer of another stack's containers."""
    own = state.stacks[row.stack_id]
    targets = filter(None, (state.services.get(link.service_id) for link in row.links if not link.is_selected))
    # A balancer that serves an external service connects to its targets with the balancer's own access.
    outside = (*row.external.addresses, row.external.hostname) if row.external else ()
    return {
        *(f"the external target {each}" for each in outside if each),
        *(f"labels that match {each}" for each in selectors for one in launches_in(row) if matches(each, one.labels)),
        *(f"a link to {state.stacks[each.stack_id].name}/{each.name}" for each in targets if each.stack_id != own.id),
        *(f"the selector {each}" for each in (row.selector_link, row.selector_container) if each),
    }


def data_of(row: Service | Container) -> set[tuple[str, str]]:
    """Return (API field, name) for each secret of a row, and for each `_volume_access`."""
    volumes = {("dataVolumes", name) for each in launches_in(row) for name in _volume_access(each)}
    return volumes | {("secrets", name) for each in launches_in(row) for name in each.secret_names}


def _volume_access(launch: m.LaunchConfig) -> set[str]:
    """Return `NAME` for each named volume, and also `NAME:rw` if the container or a project's files write to it."""
    written = {name for name, writes in sources_of(launch).items() if writes}
    written |= {launch.volume_at(each.target).partition(":")[0] for each in launch.secrets if each.is_from_project}
    return {*launch.named_volumes, *(f"{name}:rw" for name in written.intersection(launch.named_volumes))}
