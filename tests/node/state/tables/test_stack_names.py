"""A stack cannot take over a common top-level domain in the cluster's DNS."""

import pytest
from msgspec.structs import replace

from node.commands import CreateService, CreateStack, UpdateService, UpdateStack, UpgradeService
from node.model import Refused, State
from node.state.apply import apply
from tests.fakes.states import done, found, launch


def create(name: str) -> CreateStack:
    return CreateStack(uuid=name, environment_id=5, name=name)


@pytest.mark.parametrize("name", ["com", "ORG", "io", "cn", "arpa"])
def test_stack_gets_no_name_of_a_common_top_level_domain(name: str) -> None:
    state = done(found(), create("shop"))
    for command in (create(name), UpdateStack(id=1, name=name)):
        result = apply(state, command, at=state.last_at).result
        assert isinstance(result, Refused)
        assert f"example.{name.lower()}" in result.message


@pytest.mark.parametrize("name", ["shop", "app", "dev", "ci", "qa", "lb", "db"])
def test_usual_names_stay_free(name: str) -> None:
    done(found(), create(name))


def migrated() -> State:
    state = done(found(), create("shop"))
    return replace(state, stacks={1: replace(state.stacks[1], name="com")})


def test_migrated_stack_can_still_be_changed() -> None:
    state = migrated()
    done(state, UpdateStack(id=1, name="com", description="old"))


def test_migrated_stack_gets_no_new_dns_names_from_restricted_members() -> None:
    web = CreateService(uuid="web", stack_id=1, name="web", launch=launch(net_alias=("www",)))
    state = done(migrated(), web)
    done(state, UpgradeService(id=1, launch=replace(web.launch, user="nobody"), is_restricted=True))
    for command in (
        replace(web, uuid="other", name="example"),
        UpdateService(id=1, name="Example"),
        UpgradeService(id=1, launch=launch(net_alias=("example",))),
    ):
        done(state, command)
        result = apply(state, replace(command, is_restricted=True), at=state.last_at).result
        assert isinstance(result, Refused)
        assert "example.com" in result.message
