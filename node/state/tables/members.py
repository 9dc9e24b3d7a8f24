"""Account lookups, and command handlers for the members of environments.

Rancher's fixed (built-in) accounts exist in every cluster, even if the state has no row for them. A row is written when
one of them changes.
"""

import re
from collections.abc import Sequence
from typing import get_args

import msgspec

from node.commands import ChangeMember, Member, SetMembers
from node.model import (
    ADMIN_ACCOUNT_ID,
    Account,
    AccountKind,
    Done,
    Environment,
    MemberRole,
    ProjectMember,
    RefusedError,
    State,
)
from node.state.handlers import handles
from node.state.rules.configs import check_free_name
from node.state.site_access import ACCOUNT_TYPE as ACCOUNT_TYPE, active_provider, is_type_of, memberships_of
from node.state.txn import Txn

MAX_MEMBERS = 1000
"""Maximum number of members per environment."""
MAX_EXTERNAL_ID = 255
"""Maximum length of the id, and of the type, of a login provider's user or group, in characters."""
_EXTERNAL_ID = re.compile(r"1a(0|[1-9][0-9]{0,18})\Z")
_MEMBER_FIELDS = ("external_id", "external_id_type", "role", "name")
"""The fields of a member's row, without its uuid."""
_FIXED: dict[int, tuple[AccountKind, str]] = {
    ADMIN_ACCOUNT_ID: ("admin", "admin"),
    2: ("system", "System"),
    3: ("superadmin", "Super Admin"),
    4: ("token", "Token"),
    6: ("service", "Service"),
}
"""Number → kind and name; 5 is the default environment."""


def fixed_accounts(created: int) -> dict[int, Account]:
    """Return the built-in accounts by id, with their default values and the creation time `created` (epoch ms)."""
    return {
        number: Account(id=number, uuid=kind, created=created, kind=kind, name=name)
        for number, (kind, name) in _FIXED.items()
    }


def find_account(state: State | Txn, account_id: int) -> Account | None:
    """Return the account with that number, even if it is removed."""
    row = state.table(Account).get(account_id)
    return row if row is not None or account_id not in _FIXED else fixed_accounts(state.cluster.created)[account_id]


def all_accounts(state: State) -> list[Account]:
    """Every account in the order of numbers."""
    return [row for _, row in sorted((fixed_accounts(state.cluster.created) | state.accounts).items())]


def is_fixed_account(account_id: int) -> bool:
    """Return whether `account_id` is one of the built-in accounts that every cluster has."""
    return account_id in _FIXED


def live_account(txn: Txn, account_id: int, field: str = "accountId") -> Account:
    """Return the account; raise RefusedError, naming the API field `field`, if it is missing or removed."""
    row = find_account(txn, account_id)
    if row is None or row.removed is not None:
        raise RefusedError("InvalidReference", f"there is no account 1a{account_id}: see `node account ls`", field)
    return row


def account_member(account_id: int, uuid: str, role: MemberRole) -> Member:
    """Build the Member that gives an account `role`. `uuid` identifies the new membership."""
    return Member(uuid=uuid, external_id=f"1a{account_id}", role=role)


def roles_in(state: State, account_id: int, environment_id: int) -> list[MemberRole]:
    """The roles that an account has in an environment, also through its groups."""
    return [row.role for row in memberships_of(state, account_id, environment_id)]


def strongest(roles: Sequence[MemberRole]) -> MemberRole | None:
    """Return the most privileged of `roles`, or None if there are none."""
    return min(roles, key=get_args(MemberRole).index, default=None)


def is_member(state: State | Txn, account_id: int) -> bool:
    """Whether an account is a member of any environment."""
    return any(memberships_of(state, account_id))


def _is_of(row: ProjectMember, account_id: int) -> bool:
    return row.external_id_type == ACCOUNT_TYPE and row.external_id == f"1a{account_id}"


def check_members(txn: Txn, members: Sequence[Member], environment_id: int = 0) -> None:
    """Raise RefusedError if `members` are too many, contain a duplicate, or name an unknown account.

    External users and groups must come from the active login provider, unless they are already members of
    `environment_id`. Pass 0 for an environment that does not exist yet.
    """
    if len(members) > MAX_MEMBERS:
        raise RefusedError("MaxLimitExceeded", f"an environment has at most {MAX_MEMBERS} members", "members")
    seen: set[tuple[str, str, str]] = set()
    existing = {_key(row) for row in _members_in(txn, environment_id)}
    for member in members:
        if member.external_id_type != ACCOUNT_TYPE:
            _check_external(txn, member, existing)
        elif (match := _EXTERNAL_ID.match(member.external_id)) is None:
            raise RefusedError(
                "InvalidReference", f"{member.external_id[:40]!a} is no account: expected 1a7", "members"
            )
        else:
            live_account(txn, int(match[1]), "members")
        if member.name:
            check_free_name(member.name, "member")
        key = _key(member)
        if key in seen:
            raise RefusedError("NotUnique", f"{member.external_id} is named twice as {member.role}", "members")
        seen.add(key)


def _check_external(txn: Txn, member: Member, existing: set[tuple[str, str, str]]) -> None:
    """Validate an external member. New members must come from the active provider; existing ones may stay."""
    provider = active_provider(txn)
    if _key(member) not in existing and (provider is None or not is_type_of(provider.kind, member.external_id_type)):
        message = f"only accounts of this cluster ({ACCOUNT_TYPE}) can be members, not a {member.external_id_type}"
        raise RefusedError(
            "InvalidOption", message if provider is None else f"{message}; or those of {provider.kind}", "members"
        )
    if not member.external_id or max(len(member.external_id), len(member.external_id_type)) > MAX_EXTERNAL_ID:
        raise RefusedError("InvalidReference", f"an id has 1 to {MAX_EXTERNAL_ID} characters", "members")


def _members_in(txn: Txn, environment_id: int) -> list[ProjectMember]:
    rows = txn.table(ProjectMember).values()
    return [row for row in rows if row.environment_id == environment_id and row.removed is None]


def _realm_of(txn: Txn, external_id_type: str) -> str:
    provider = active_provider(txn)
    return "" if provider is None or external_id_type == ACCOUNT_TYPE else provider.realm


def _key(row: Member | ProjectMember) -> tuple[str, str, str]:
    return row.external_id_type, row.external_id, row.role


def put_members(txn: Txn, environment_id: int, members: Sequence[Member]) -> None:
    """Replace an environment's members with `members`, which must have passed `check_members`."""
    wanted = {_key(member): member for member in members}
    for row in _members_in(txn, environment_id):
        if wanted.pop(_key(row), None) is None:
            txn.put(msgspec.structs.replace(row, state="removed", removed=txn.at))
    for member in wanted.values():
        add_member(txn, environment_id, member)


def add_member(txn: Txn, environment_id: int, member: Member) -> None:
    """Add a membership row, without checking for duplicates."""
    txn.put(
        ProjectMember(
            id=txn.next_id(ProjectMember),
            uuid=member.uuid,
            created=txn.at,
            environment_id=environment_id,
            external_id=member.external_id,
            external_id_type=member.external_id_type,
            realm=_realm_of(txn, member.external_id_type),
            role=member.role,
            name=member.name,
        )
    )


def remove_members(txn: Txn, environment_id: int) -> None:
    """Remove all members of an environment that is removed."""
    put_members(txn, environment_id, ())


def remove_member_everywhere(txn: Txn, account_id: int) -> None:
    """Remove an account from all environments."""
    for row in list(txn.table(ProjectMember).values()):
        if _is_of(row, account_id) and row.removed is None:
            txn.put(msgspec.structs.replace(row, state="removed", removed=txn.at))


@handles(SetMembers)
def set_members(txn: Txn, command: SetMembers) -> Done:
    environment = existing_environment(txn, command.environment_id)
    check_members(txn, command.members, environment.id)
    put_members(txn, environment.id, command.members)
    return Done("environment", environment.id)


@handles(ChangeMember)
def change_member(txn: Txn, command: ChangeMember) -> Done:
    """Set one member's role, or remove the member if `role` is None. Refused if no owner would remain."""
    environment = existing_environment(txn, command.environment_id)
    rows = _members_in(txn, environment.id)
    who = (command.external_id_type, command.external_id)
    others = [row for row in rows if (row.external_id_type, row.external_id) != who]
    if command.role is None and len(others) == len(rows):
        raise RefusedError("Conflict", f"{command.external_id[:40]} is no member: see `node env members`", "externalId")
    wanted = [Member(uuid=row.uuid, **{name: getattr(row, name) for name in _MEMBER_FIELDS}) for row in others]
    if command.role is not None:
        wanted.append(
            Member(
                uuid=command.uuid,
                external_id=command.external_id,
                external_id_type=command.external_id_type,
                role=command.role,
            )
        )
    if not any(member.role == "owner" for member in wanted):
        advice = "make another member one first"
        if not rows:
            advice = "run `node access-control enable`, or add an owner first"
        raise RefusedError("Conflict", f"the environment needs an owner: {advice}", "role")
    for row in rows:
        if (row.external_id_type, row.external_id) == who and row.realm != _realm_of(txn, row.external_id_type):
            txn.put(msgspec.structs.replace(row, state="removed", removed=txn.at))  # The same id of another server.
    check_members(txn, wanted, environment.id)
    put_members(txn, environment.id, wanted)
    return Done("environment", environment.id)


def existing_environment(txn: Txn, environment_id: int) -> Environment:
    """Return the environment that a command changes; raise RefusedError if it is missing or removed."""
    environment = txn.table(Environment).get(environment_id)
    if environment is None or environment.removed is not None:
        raise RefusedError("Not Found", f"there is no environment 1a{environment_id}: see `node env ls`")
    return environment
