"""Who may do what with what: rights.txt is what the API does, and every line of it fits docs/reference/api.md, "Roles".

CORRAL_REWRITE=1 writes what the API does now into the table; read the difference as the change of rights that it is.
"""

import os
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from node.api.definitions import BY_ID, DEFINITIONS
from tests.node.api.resources.test_schemas import load
from tests.node.api.walk import WIDTH, Cells, Walk, parse, render
from tests.node.api.world import World

TABLE = Path(__file__).parent / "rights.txt"
CALLERS = (
    "admin", "admin inside", "owner", "member", "restricted", "readonly", "user", "account key", "environment key",
    "anonymous",
)  # fmt: skip
WITHHELD = {
    "admin": {"githubconfig", "ldapconfig", "openldapconfig"},
    "environment key": {"machine", "password", "registrationToken"},
}
"""What Rancher lets these do and Corral does not: an environment's key is no person, and brings in no machines.
Rancher's PUT of a provider's settings changes none of them."""
IN_SWARM = {"composeProject"}
"""The walk finds none of these to change: tests/node/api/definitions/test_swarm_stacks.py tries that."""
REFUSED = (401, 403, 404, 405)
"""Statuses for a right that is missing; with any other one the caller was let through."""
METHODS = {"GET": "list", "POST": "create", "PUT": "update", "DELETE": "delete"}
HEAD = f"""\
# Who may do what: the answer to every operation of every type.  Written by the tests, read by people and by the rules
# in tests/node/api/test_rights.py.  After a change of rights:
#     CORRAL_REWRITE=1 pytest tests/node/api/test_rights.py
# `?` begins an action, `/` a link, `+` a child made through a link.  For each caller two statuses: for what is its own
# or everybody's, and for what belongs to an environment or a person it has nothing to do with (`-`: no such thing).
# `admin inside`, the members, and the environment's key are in the scope of their environment, the others in none.
# {"".ljust(WIDTH)} admin   inside  owner   member  restr.  readonly user   account environ. nobody
"""


def everything() -> str:
    """Ask the API, and write the table."""

    async def ask() -> dict[str, Cells]:
        world = await World().build()
        assert tuple(caller.name for caller in world.callers) == CALLERS
        return {one.id: await Walk(world, one).cells() for one in sorted(DEFINITIONS, key=lambda one: one.id)}

    cells = trio.run(ask, clock=MockClock(autojump_threshold=0))
    return HEAD + "".join(f"\n{type_}\n{render(rows)}\n" for type_, rows in cells.items())


@cache
def written() -> Mapping[str, Cells]:
    """The table, once it has been compared or rewritten."""
    return parse(TABLE.read_text())


def statuses(caller: str, *, foreign: bool = False) -> Iterator[tuple[str, str, int]]:
    """Type, operation and status of every cell of a caller."""
    place = CALLERS.index(caller)
    for type_, rows in written().items():
        for operation, row in rows.items():
            status = row[place].split("/")[foreign]
            if status != "-":
                yield type_, operation, int(status)


def let_through(caller: str, *, foreign: bool = False) -> set[tuple[str, str]]:
    """Type and operation of what a caller is not refused."""
    return {(type_, name) for type_, name, status in statuses(caller, foreign=foreign) if status not in REFUSED}


def changes(caller: str) -> set[tuple[str, str]]:
    """Of that, what is more than reading."""
    reads = ("list", "get", "?logs", "?images")
    return {(type_, name) for type_, name in let_through(caller) if name not in reads and name[0] != "/"}


def methods_of(schema: Any) -> set[str]:
    """The operations that a schema permits by its methods."""
    return {METHODS[name] for name in {*schema["collectionMethods"], *(set(schema["resourceMethods"]) - {"GET"})}}


def test_api_does_what_the_table_says() -> None:
    found = everything()
    if os.environ.get("CORRAL_REWRITE"):
        TABLE.write_text(found)
    assert found == TABLE.read_text(), "rights changed: if you mean it, see the head of rights.txt"


def test_nobody_gets_anything_without_saying_who_it_is() -> None:
    assert {status for foreign in (False, True) for *_, status in statuses("anonymous", foreign=foreign)} == {401}


@pytest.mark.parametrize("caller", [name for name in CALLERS if name not in ("admin", "anonymous")])
def test_what_is_foreign_is_not_there(caller: str) -> None:
    """404, or 405 where nobody like this caller has the method; the scope of another project is 403."""
    is_admin = caller == "admin inside"
    for type_, operation, status in statuses(caller, foreign=True):
        if operation in ("list", "create") or (type_ == "project" and operation[0] == "/"):
            assert is_admin or status in (403, 404, 405), (type_, operation)
        else:
            assert status in (404, 405) or (is_admin and BY_ID[type_].keeps_admin_rights), (type_, operation)


def test_readonly_member_changes_nothing_and_reads_logs() -> None:
    """The key in a config for kubectl or Docker is one of the own account."""
    assert changes("readonly") == {("project", "create"), ("project", "?clientconfig")}
    assert ("container", "?logs") in let_through("readonly")


def test_restricted_member_does_what_members_do_but_for_hosts_volumes_backups_and_balancers() -> None:
    assert changes("restricted") < changes("member")
    lacking = {type_ for type_, _ in changes("member") - changes("restricted")}
    assert lacking - IN_SWARM == {
        "host",
        "loadBalancerService",
        "physicalHost",
        "volume",
        "backupRepository",
        "volumeTask",
        "gitSource",
    }


def test_owner_does_what_members_do_and_has_the_project_its_alerts_and_its_hosts_docker() -> None:
    assert changes("member") < changes("owner")
    alerts = {(type_, name) for type_ in ("alertReceiver", "alertSilence") for name in ("create", "delete")}
    alerts.add(("alertReceiver", "?test"))
    dns = {("dnsProvider", "create"), ("dnsProvider", "delete")}
    assert alerts | dns <= changes("owner") - changes("member")
    more = changes("owner") - changes("member") - alerts - dns
    assert {name for type_, name in more if type_ != "project"} == {"?dockersocket"}
    assert {type_ for type_, _ in more} == {"host", "project"}


def test_join_tokens_are_made_and_seen_by_administrators_only() -> None:
    """Root on any host administers the cluster."""
    assert ("registrationToken", "create") in let_through("admin") & let_through("admin inside")
    for caller in CALLERS:
        through = {name for type_, name in let_through(caller) if type_ == "registrationToken"}
        assert not through or caller.startswith("admin"), caller


def test_environment_key_does_what_members_do_but_makes_no_project() -> None:
    assert changes("member") - changes("environment key") == {("project", "create")}
    assert changes("environment key") < changes("member")


@pytest.mark.parametrize("caller", ["user", "account key"])
def test_person_outside_of_projects_changes_only_what_is_its_own(caller: str) -> None:
    own = {"apiKey", "password", "project", "userPreference"}
    assert {type_ for type_, _ in changes(caller)} == (own | {"loginApproval"} if caller == "user" else own)


def test_administrator_is_let_through_wherever_anybody_is() -> None:
    everybody = set().union(*(let_through(caller) for caller in CALLERS))
    assert everybody - let_through("admin") == set()


@pytest.mark.parametrize(("caller", "captured"), [("admin", "admin"), ("environment key", "project")])
def test_methods_are_those_of_the_captured_schemas(caller: str, captured: str) -> None:
    """More than Rancher permits is nobody's to do; less has the reason that the type gives, or stands in WITHHELD."""
    listed = {type_ for type_, schema in load(captured).items() if type_ in BY_ID and BY_ID[type_].rows is not None}
    theirs = {(type_, name) for type_ in listed for name in methods_of(load(captured)[type_])}
    ours = {(type_, name) for type_, name in let_through(caller) if type_ in listed and name in METHODS.values()}
    captured_without_owner = {("project", "update"), ("project", "delete")}
    like_setting = {("activeSetting", "list"), ("activeSetting", "update")}
    assert ours - theirs <= captured_without_owner | like_setting
    assert {type_ for type_, _ in theirs - ours if BY_ID[type_].later is None} <= WITHHELD[caller] | IN_SWARM


def test_schemas_of_everybody_say_what_it_may_do(world: World) -> None:
    for caller in world.callers[:-1]:
        for schema in caller.schemas.values():
            definition = BY_ID[schema["id"]]
            # Only its owner sees a preference, so that the walk finds none to try for others than the administrator.
            if definition.id in ("project", "userPreference"):
                continue
            through = {name for type_, name in let_through(caller.name) if type_ == definition.id}
            # What is only part of requests has a POST in its schema, and no rows.
            said = methods_of(schema) - (set() if definition.rows or definition.create else {"create"})
            if definition.id == "loginApproval" and caller.name == "account key":
                said = set()  # The schemas are those of its account, but a key approves no login.
            if definition.id in IN_SWARM:
                said -= {"update", "delete"}
            assert said == through & {*METHODS.values()}, (caller.name, definition.id)
