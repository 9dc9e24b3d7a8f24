"""Enforces quotas on each environment's part of the cluster's state, so that a snapshot always fits on a new host.

The leader calls `reserve_quota` before it proposes a command. Replicas apply every log entry regardless of quotas, so
two releases cannot disagree about them. Changes by API clients stop at the quota; reports of hosts and commands of
planners may use a reserve. Commands that remove something are always accepted.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

import msgspec

from node import commands as c
from node.commands import AnyCommand, Batch, SingleCommand
from node.model import DEFAULT_ENVIRONMENT_ID, Refused, State, Table
from node.plan.leader.quotas.growth import growth_of, growths_of
from node.plan.leader.quotas.usage import Growth, QuotaUsage, UsageTotals
from node.state.history import EVENT_BYTES, MAX_HISTORIES, MAX_TOTAL, MIN_EVENTS, NAME_BYTES
from node.state.recent import MAX_RECENT
from node.state.tables.audit import MAX_ROWS as MAX_AUDIT_ROWS, MAX_TEXT, MAX_WORD
from node.state.tables.members import all_accounts

MIB = 1024 * 1024
SETTING = "quota.environment.mib"
"""The setting for how much one environment may use, in MiB."""
DEFAULT_MIB = 240
TABLE_DISPLAY_NAMES: dict[Table, str] = {
    "accounts": "accounts",
    "api_keys": "API keys",
    "certificates": "certificates",
    "containers": "containers",
    "environments": "environments",
    "hosts": "hosts",
    "members": "members",
    "passwords": "logins",
    "pull_tasks": "pulls of images",
    "registries": "registries",
    "registry_credentials": "logins at registries",
    "secrets": "secrets",
    "services": "services",
    "stacks": "stacks",
    "tokens": "join tokens",
}
"""The user-facing names of the tables whose rows users can create and remove."""


ROWS: dict[Table, int] = {
    "api_keys": 2_000,
    "certificates": 1_000,
    "containers": 150_000,
    "members": 5_000,
    "passwords": 1_000,
    "pull_tasks": 1_000,
    "registries": 1_000,
    "registry_credentials": 5_000,
    "secrets": 1_000,
    "services": 30_000,
    "stacks": 20_000,
    "tokens": 2_000,
}
"""Maximum rows per table for one environment or account."""
CLUSTER_ROWS: dict[Table, int] = {
    "accounts": 20_000,
    "containers": 200_000,
    "environments": 5_000,
    "services": 50_000,
    "stacks": 40_000,
}
"""Maximum rows per table for the whole cluster."""


class Quotas(msgspec.Struct, frozen=True, kw_only=True):
    """The limits; tests scale them down."""

    cluster_bytes: int = 320 * MIB
    """The limit of all environments and accounts together."""
    reserve_bytes: int = 64 * MIB
    """Extra room, only for what hosts report and planners write."""
    environment_bytes: int = DEFAULT_MIB * MIB
    """The limit of one environment, unless a setting says otherwise."""
    hostless_bytes: int = 32 * MIB
    """The combined limit of all environments that have no hosts. It is low because any user may create environments."""
    hostless_account_bytes: int = 4 * MIB
    """The part of `hostless_bytes` available to the environments that one account has created."""
    account_bytes: int = 2 * MIB
    """The limit of one account: its keys, logins and preferences."""
    owned: int = 100
    """Maximum number of environments for an account that is not an administrator."""
    rows: dict[Table, int] = msgspec.field(default_factory=lambda: ROWS)
    """Rows of one environment or account, including rows that were just removed."""
    cluster_rows: dict[Table, int] = msgspec.field(default_factory=lambda: CLUSTER_ROWS)
    """Maximum rows per table for the whole cluster."""
    alarm_percent: int = 70
    """The percentage of a limit at which `alarms` starts to warn."""


DEFAULT_QUOTAS = Quotas()

MAX_ALARMS = 20
RESULT_BYTES = 2048
"""Upper bound, in bytes, on the result that the state keeps for one Raft proposal: an id and a message."""
AUDIT_ROW_BYTES = 4 * (3 * MAX_TEXT + 8 * MAX_WORD) + 512
"""Upper bound on an audit log row, at four bytes per character."""


def largest_state(quotas: Quotas = DEFAULT_QUOTAS) -> int:
    """Return an upper limit for the bytes of an encoded state."""
    beside = MAX_AUDIT_ROWS * AUDIT_ROW_BYTES + MAX_RECENT * RESULT_BYTES + MIB
    histories = (MAX_TOTAL + MIN_EVENTS * MAX_HISTORIES) * EVENT_BYTES + MAX_HISTORIES * NAME_BYTES
    return quotas.cluster_bytes + quotas.reserve_bytes + beside + histories


def reserve_quota(
    usage: QuotaUsage, state: State, command: AnyCommand, proposal: str = "", quotas: Quotas = DEFAULT_QUOTAS
) -> Refused | None:
    """Reserve quota in `usage` for a command and return None, or return the refusal if the command does not fit.

    `proposal` is the id under which the command is proposed to Raft. The reservation is released once its result is in
    the state, or after a timeout if the id is empty. A retry with the same id keeps its reservation without a new
    check, since the first attempt may already be in the log.
    """
    if not (needed := _needed_for(state, command)):
        usage.release(proposal)
        return None
    usage.catch_up()
    if usage.renew_reservation(proposal, [growth for _, growth in needed]):
        return None
    name = usage.begin_reservation(proposal)
    for single, growth in needed:
        if (refused := _why_no_room(usage, state, single, growth, quotas)) is not None:
            usage.release(name)
            return refused
        usage.keep(name, growth)
    return None


def _needed_for(state: State, command: AnyCommand) -> Sequence[tuple[SingleCommand, Growth]]:
    """Return the commands that need room, and how much."""
    if not isinstance(command, Batch | c.CreateStack | c.UpgradeStack | c.DeployRelease | c.AdvanceRelease):
        growth = growth_of(state, command)
        return () if growth.is_none else ((command, growth),)
    singles = command.commands if isinstance(command, Batch) else (command,)
    return [(single, growth) for single in singles for growth in growths_of(state, single) if not growth.is_none]


def commands_within_quota(
    usage: QuotaUsage, state: State, commands: Iterable[SingleCommand], quotas: Quotas = DEFAULT_QUOTAS
) -> tuple[SingleCommand, ...]:
    """Return the commands that fit the quotas; planners retry the others once something is removed.

    Each accepted command counts against the later ones, but no reservation remains after the call.
    """
    usage.catch_up()
    name = usage.begin_reservation("")
    chosen = []
    for command in commands:
        # A command of a planner adds to one table only.
        growth = growth_of(state, command)
        if not growth.is_none:
            if _why_no_room(usage, state, command, growth, quotas) is not None:
                continue
            usage.keep(name, growth)
        chosen.append(command)
    usage.release(name)
    return tuple(chosen)


def _why_no_room(
    usage: QuotaUsage, state: State, command: SingleCommand, growth: Growth, quotas: Quotas
) -> Refused | None:
    if usage.is_behind and growth.used > quotas.reserve_bytes // 1024:
        message = "the leader is still counting what there is: try again in a second"
        return Refused(code="Service Unavailable", message=message)
    if growth.is_reserved:
        return _why_beyond_reserve(usage, state, growth, quotas)
    return (
        _why_too_many_rows(usage, state, growth, quotas)
        or _why_too_many_owned(usage, state, command, quotas)
        or _why_too_large(usage, state, growth, quotas)
        or _why_over_hostless_quota(usage, state, command, growth, quotas)
    )


def _why_beyond_reserve(usage: QuotaUsage, state: State, growth: Growth, quotas: Quotas) -> Refused | None:
    """One environment may use half of the reserve, to leave the rest to others."""
    limit = _limit_of(state, growth.share, quotas) + quotas.reserve_bytes // 2
    total = quotas.cluster_bytes + quotas.reserve_bytes
    share = usage.share(growth.share)
    if growth.stored <= 0 or (share.stored + growth.stored <= limit and usage.total.stored + growth.stored <= total):
        return None
    message = f"{_owner_name(state, growth.share)} has used up its reserve too: {_advice(share)}"
    return _refused(message)


def _why_too_many_rows(usage: QuotaUsage, state: State, growth: Growth, quotas: Quotas) -> Refused | None:
    added: dict[Table, int] = {"containers": growth.containers}
    if growth.table is not None:
        added[growth.table] = added.get(growth.table, 0) + growth.rows
    for table, more in added.items():
        if more <= 0:
            continue
        shares = ((usage.share(growth.share), quotas.rows), (usage.total, quotas.cluster_rows))
        for share, limits in shares:
            if share.rows_of(table) + more > (limit := limits.get(table, share.rows_of(table) + more)):
                whose = "the cluster" if share is usage.total else _owner_name(state, growth.share)
                message = f"{whose} has {share.rows_of(table)} of at most {limit} {_shown(table)}, and this adds {more}"
                return _refused(f"{message}: remove some that are not needed; {_REMOVAL_NOTE}")
    return None


def _why_too_many_owned(usage: QuotaUsage, state: State, command: SingleCommand, quotas: Quotas) -> Refused | None:
    match command:
        case c.CreateOwnEnvironment(account_id=account_id):
            owners = [f"1a{account_id}"]
        case c.CreateEnvironment(members=members):
            owners = [each.external_id for each in members if each.role == "owner"]
        case _:
            return None
    for owner in owners:
        if usage.owned.get(owner, 0) >= quotas.owned and not _is_admin(state, owner):
            return _refused(f"account {owner[:40]} owns {quotas.owned} environments already: remove one first")
    return None


def _why_over_hostless_quota(
    usage: QuotaUsage, state: State, command: SingleCommand, growth: Growth, quotas: Quotas
) -> Refused | None:
    """Keep one account from using up what environments without hosts share.  One without a creator counts alone."""
    if isinstance(command, c.CreateEnvironment):
        creator = command.creator
    elif growth.share != DEFAULT_ENVIRONMENT_ID and _is_hostless(usage, state, growth.share):
        creator = state.environments[growth.share].creator
    else:
        return None
    made = [row for row in state.environments.values() if row.creator == creator] if creator is not None else []
    if isinstance(command, c.CreateEnvironment) and sum(row.removed is None for row in made) >= quotas.owned:
        return _refused(f"account 1a{creator} has made {quotas.owned} environments already: remove one first")
    numbers = {growth.share, *(row.id for row in made)}
    used = sum(usage.share(number).used for number in numbers if _is_hostless(usage, state, number))
    if used + growth.used <= quotas.hostless_account_bytes:
        return None
    whose = _owner_name(state, growth.share if creator is None else creator)
    message = (
        f"{whose} takes {_mib(used, quotas.hostless_account_bytes)} without hosts, and this adds {_mib(growth.used)}"
    )
    return _refused(f"{message}: add a host first, or remove what is not needed ({_REMOVAL_NOTE})")


def _is_admin(state: State, external_id: str) -> bool:
    return any(account.kind == "admin" and external_id == f"1a{account.id}" for account in all_accounts(state))


def _why_too_large(usage: QuotaUsage, state: State, growth: Growth, quotas: Quotas) -> Refused | None:
    share, limit, more = usage.share(growth.share), _limit_of(state, growth.share, quotas), growth.used
    whose = _owner_name(state, growth.share)
    if share.used + more > limit:
        advice = _advice(share) if share.used > limit // 2 else "scale down or shorten texts, each container has a copy"
        return _refused(f"{whose} takes {_mib(share.used, limit)}, and this adds {_mib(more)}: {advice}")
    if _is_hostless(usage, state, growth.share):
        used = sum(each.used for number, each in usage.shares.items() if _is_hostless(usage, state, number))
        if used + more > quotas.hostless_bytes:
            message = f"environments without hosts take {_mib(used, quotas.hostless_bytes)} together"
            return _refused(f"{message}, and this adds {_mib(more)}: add a host to {whose} first")
    if usage.total.used + more > quotas.cluster_bytes:
        message = (
            f"the cluster's state takes {_mib(usage.total.used, quotas.cluster_bytes)}, and this adds {_mib(more)}"
        )
        return _refused(f"{message}: an administrator sees with `node status` what takes most")
    return None


def _limit_of(state: State, number: int, quotas: Quotas) -> int:
    """Return how many bytes an environment or account may take."""
    if number == 0:
        return quotas.cluster_bytes
    if number not in state.environments:
        return quotas.account_bytes
    mib = read_mib(state.settings.get(SETTING, ""))
    return quotas.environment_bytes if mib is None else min(mib * MIB, quotas.cluster_bytes)


def read_mib(value: str) -> int | None:
    """Parse a value of SETTING as a quota in MiB. Return None unless it is a whole number of at most six digits."""
    return int(value) if value.isascii() and value.isdecimal() and len(value) <= 6 else None


def _is_hostless(usage: QuotaUsage, state: State, number: int) -> bool:
    return number in state.environments and not usage.share(number).rows.get("hosts")


_REMOVAL_NOTE = "what was removed counts for some minutes longer"


def _shown(table: Table) -> str:
    return TABLE_DISPLAY_NAMES.get(table, table.replace("_", " "))


def _refused(message: str) -> Refused:
    return Refused(code="MaxLimitExceeded", message=message)


def _owner_name(state: State, number: int) -> str:
    if number == 0:
        return "the cluster"
    environment = state.environments.get(number)
    return f"account 1a{number}" if environment is None else f"environment {environment.name}"


def _mib(used: int, limit: int | None = None) -> str:
    """Format bytes as `12.0 MiB`, or `12.0 of 240 MiB`."""
    return f"{used / MIB:.1f} MiB" if limit is None else f"{used / MIB:.1f} of {limit / MIB:g} MiB"


def _advice(share: UsageTotals) -> str:
    """Say what to remove: the largest part."""
    largest = max(TABLE_DISPLAY_NAMES, key=lambda table: share.bytes_of(table))
    most = f"most of it are {share.rows_of(largest)} {TABLE_DISPLAY_NAMES[largest]}, {_mib(share.bytes_of(largest))}"
    return f"{most}; remove what is not needed, or scale down ({_REMOVAL_NOTE})"


class QuotaAlarm(NamedTuple):
    """A warning that an environment, an account or the cluster is close to a quota."""

    share: int
    """The id of the environment or account; 0 for the whole cluster, whose alarm is meant for administrators."""
    detail: str
    advice: str

    @property
    def text(self) -> str:
        return f"{self.detail}: {self.advice}"


def alarms(usage: QuotaUsage, quotas: Quotas = DEFAULT_QUOTAS) -> Sequence[QuotaAlarm]:
    """Return the alarms for quotas that are nearly reached, with what to remove."""
    state = usage.state
    if state is None:
        return ()
    found = (
        []
        if usage.total.used < _alarm_threshold(quotas.cluster_bytes, quotas)
        else [_cluster_alarm(usage, state, quotas)]
    )
    few_rows = _alarm_threshold(min(quotas.rows.values()), quotas)
    for number, share in usage.shares.items():
        if len(found) >= MAX_ALARMS:
            break
        limit = _limit_of(state, number, quotas)
        if number and share.used >= _alarm_threshold(limit, quotas):
            message = f"{_owner_name(state, number)} takes {_mib(share.used, limit)} of the cluster's state"
            found.append(QuotaAlarm(number, message, _advice(share)))
        elif number and sum(share.rows.values()) + share.containers >= few_rows:
            found += _row_alarms(state, number, share, quotas)
    return found


def _cluster_alarm(usage: QuotaUsage, state: State, quotas: Quotas) -> QuotaAlarm:
    largest, share = max(usage.shares.items(), key=lambda item: item[1].used)
    takes = f"the cluster's state takes {_mib(usage.total.used, quotas.cluster_bytes)}"
    whose = f"{_owner_name(state, largest)} takes {_mib(share.used)} of it"
    return QuotaAlarm(0, f"{takes}, and at its limit refuses what needs more", f"{whose}, {_advice(share)}")


def _row_alarms(state: State, number: int, share: UsageTotals, quotas: Quotas) -> Iterable[QuotaAlarm]:
    for table, limit in quotas.rows.items():
        if share.rows_of(table) >= _alarm_threshold(limit, quotas):
            message = f"{_owner_name(state, number)} has {share.rows_of(table)} of at most {limit} {_shown(table)}"
            yield QuotaAlarm(number, message, "remove some that are not needed")


def _alarm_threshold(limit: int, quotas: Quotas) -> int:
    return limit * quotas.alarm_percent // 100
