"""The audit log: what it takes in once, and who loses rows when there are too many."""

from typing import Any, cast

import pytest

from node.commands import RecordAudit
from node.model import AuditEntry, Refused, State
from node.state.apply import apply
from node.state.tables.audit import MAX_REFUSED, MAX_ROWS, MAX_TEXT, MAX_UNAUTHENTICATED
from tests.fakes.states import found, grown, node_id

AT = 900 * 86_400_000
TEN_YEARS_MS = 3652 * 86_400_000


def entries(count: int, *, first: int = AT, **fields: Any) -> tuple[AuditEntry, ...]:
    wanted = {"event": "api.service.update", "auth_type": "BasicAuth", "environment_id": 5, **fields}
    return tuple(AuditEntry(created=first + number, **wanted) for number in range(count))


def recorded(state: State, *new: AuditEntry, host: int = 1, at: int = AT) -> State:
    applied = apply(state, RecordAudit(node=node_id(host), entries=new), at=at)
    assert not isinstance(applied.result, Refused), applied.result
    return applied.state


def count(state: State, environment_id: int | None) -> int:
    return sum(row.environment_id == environment_id for row in state.audit_log.values())


def test_entry_is_a_row_of_the_host_that_tells_it() -> None:
    state = recorded(grown(2), *entries(1, who="alice"), host=2)
    [row] = state.audit_log.values()
    assert (row.id, row.host_id, row.who, row.created) == (1, 2, "alice", AT)


def test_entries_sent_again_are_rows_once() -> None:
    state = recorded(grown(2), *entries(3))
    state = recorded(state, *entries(5))
    assert len(state.audit_log) == 5
    assert len(recorded(state, *entries(5), host=2).audit_log) == 10, "another host's moments are its own"


def test_host_with_a_wrong_clock_is_heard_all_the_same() -> None:
    state = recorded(grown(1), *entries(1, first=0), *entries(1, first=2 * AT))
    assert [row.created for row in state.audit_log.values()] == [AT, AT]


def test_busy_environment_loses_its_own_oldest_rows_and_no_others() -> None:
    state = recorded(grown(1), *entries(10, environment_id=7))
    for batch in range(5):
        state = recorded(state, *entries(500, first=AT + 1000 * (batch + 1)))
        assert len(state.audit_log) <= MAX_ROWS
    assert (count(state, 7), count(state, 5)) == (10, MAX_ROWS - 10)
    assert min(row.created for row in state.audit_log.values() if row.environment_id == 5) > AT + 1000


def test_nobody_pushes_out_what_others_did() -> None:
    state = recorded(grown(1), *entries(10, environment_id=None, account_id=1))
    state = recorded(
        state, *entries(3000, first=AT + 5000, environment_id=None, account_id=7, event="api.apiKey.create")
    )
    assert sum(row.account_id == 1 for row in state.audit_log.values()) == 10
    assert len(state.audit_log) == MAX_ROWS


def test_logins_push_out_logins_only() -> None:
    state = recorded(grown(1), *entries(1500, environment_id=None))
    state = recorded(state, *entries(1500, first=AT + 5000, event="account.login", environment_id=None))
    kept = [row.event for row in state.audit_log.values()]
    assert (kept.count("api.service.update"), kept.count("account.login")) == (1000, 1000)


@pytest.mark.parametrize(("auth_type", "most"), [(None, MAX_UNAUTHENTICATED), ("BasicAuth", MAX_REFUSED)])
def test_refusals_cover_no_tracks_however_many_they_are(auth_type: str | None, most: int) -> None:
    state = recorded(grown(1), *entries(MAX_ROWS - 10))
    state = recorded(state, *entries(1000, first=AT + 5000, code=401, auth_type=auth_type))
    refused = [row.created for row in state.audit_log.values() if row.code == 401]
    assert len(refused) == most
    assert max(refused) == AT + 5999
    assert len(state.audit_log) == MAX_ROWS


def test_more_environments_than_rows_leave_the_newest_rows() -> None:
    new = [entries(1, first=AT + number, environment_id=number)[0] for number in range(MAX_ROWS + 50)]
    state = recorded(grown(1), *new)
    assert min(state.audit_log) == 51
    assert len(state.audit_log) == MAX_ROWS


def test_rows_stay_when_the_leaders_clock_jumps() -> None:
    state = recorded(grown(1), *entries(50))
    state = recorded(state, *entries(1, first=AT + 1000), at=AT + TEN_YEARS_MS)
    assert len(recorded(state, *entries(1, first=AT + 2000)).audit_log) == 52


@pytest.mark.parametrize("field", ["request", "response", "who", "event", "resource_id"])
def test_entry_longer_than_any_node_makes_is_refused(field: str) -> None:
    [entry] = entries(1, **cast(dict[str, Any], {field: "x" * (MAX_TEXT + 1)}))
    applied = apply(found(), RecordAudit(node=node_id(1), entries=(entry,)), at=AT)
    assert isinstance(applied.result, Refused)
    assert applied.result.field == field


@pytest.mark.parametrize("code", [200, 403])
def test_person_with_many_environments_pushes_out_only_own_rows(code: int) -> None:
    others = (*entries(50, account_id=1, code=code), *entries(50, first=AT + 50, event="host.join", auth_type=None))
    flood = [entries(1, first=AT + each, account_id=7, environment_id=each, code=code)[0] for each in range(100, 2200)]
    assert set(recorded(recorded(grown(1), *others), *flood).audit_log) >= set(range(1, 101))
