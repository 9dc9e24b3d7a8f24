"""Steps 3 to 5 of the walk-through: accounts, keys, and environments whose members have roles."""

import json
import re

import pytest

from scripts.demolib.cluster import OWN_CA, Cluster
from tests.e2e.day import ADMIN, MEMBERS, ROLES, Day


def typed(cluster: Cluster, host: str, line: str, *, check: bool = True) -> str:
    """What a line of a host's shell prints, errors first."""
    done = cluster.lab.exec(host, ["sh", "-c", line], check=check)
    return done.stderr + done.stdout


@pytest.fixture(scope="module")
def key(team: Cluster) -> str:
    """A key of dev, as people hand it to curl."""
    made = json.loads(team.node("h1", "apikey", "create", "laptop", "--env", "dev", "--json"))
    return f"{made['publicValue']}:{made['secretValue']}"


def test_turning_local_authentication_on_makes_the_first_administrator(team: Cluster) -> None:
    assert re.search(rf"^1a1 +{ADMIN} .*\badmin\b", team.node("h1", "account", "ls"), re.MULTILINE)


@pytest.mark.parametrize("host", MEMBERS)
def test_key_opens_every_node(team: Cluster, key: str, host: str) -> None:
    project = json.loads(typed(team, host, f"curl -s -u {key} http://{host}:8080/v1/projects/1a5"))
    assert (project["type"], project["name"]) == ("project", "dev")


def test_secret_of_a_key_is_never_shown_again(team: Cluster, key: str) -> None:
    listed = team.node("h2", "apikey", "ls", "--env", "dev", "--json")
    access, _, secret = key.partition(":")
    assert access in listed
    assert secret not in listed


def test_members_have_their_roles_in_one_environment_and_none_in_another(team: Cluster, day: Day) -> None:
    shown = json.loads(team.node("h2", "env", "members", "dev", "--json"))
    assert [row["role"] for row in shown] == ["owner", *ROLES.values()]
    others = json.loads(team.node("h2", "env", "members", day.test, "--json"))
    assert [row["role"] for row in others] == ["owner"]


def test_chosen_environment_is_the_one_that_commands_work_in(team: Cluster) -> None:
    assert team.node("h1", "host", "ls", "--format", "{{.name}}").split() == ["h1", "h2"]
    team.node("h1", "env", "use", "test")
    try:
        assert team.node("h1", "host", "ls", "--format", "{{.name}}").split() == ["h3"]
    finally:
        team.node("h1", "env", "use", "dev")


def test_person_who_may_only_look_changes_nothing(team: Cluster) -> None:
    team.node("h3", "ctx", "add", "office", "--url", "http://h2:8080")
    try:
        typed(team, "h3", f"echo 'pw of carol' | node login carol --password-stdin --context office {OWN_CA}")
        assert team.node("h3", "env", "ls", "-q", "--context", "office").split() == ["1a5"]
        assert "refused" in typed(team, "h3", "node stack create mine --context office", check=False)
        assert "mine" not in team.node("h3", "stack", "ls", "--context", "office")
    finally:
        team.node("h3", "ctx", "rm", "office")
