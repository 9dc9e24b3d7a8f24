"""Which login an image is pulled with, and what people are told when it does not help."""

import shlex
from typing import Any

import msgspec

from node.commands import CreateRegistry, CreateRegistryCredential, UpdateRegistry, UpdateRegistryCredential
from node.model import DEFAULT_ENVIRONMENT_ID, SealedSecret, State
from node.plan.host.logins import SealedLogin, explain_pull, find_login, how_to_log_in
from tests.fakes.states import done
from tests.node.state.tables.test_registries import kept

DEV = DEFAULT_ENVIRONMENT_ID
IMAGE = "quay.io/shop/web:1"


def chosen(state: State, image: str = IMAGE, **more: Any) -> str | None:
    login = find_login(state, DEV, image, state.hosts[1], **more)
    return None if login is None else login.username


def with_login(state: State, username: str, address: str = "quay.io") -> State:
    known = [row.id for row in state.registries.values() if row.address == address]
    if not known:
        state = done(state, CreateRegistry(uuid=username, environment_id=DEV, address=address))
    number = known[0] if known else max(state.registries)
    return done(state, CreateRegistryCredential(uuid=username, registry_id=number, username=username))


def test_newest_active_login_of_the_images_registry_is_used() -> None:
    state = kept()
    assert chosen(state) == "ann"
    assert chosen(state, "nginx") is None
    state = with_login(state, "bob")
    assert chosen(state) == "bob"
    assert chosen(done(state, UpdateRegistryCredential(id=max(state.registry_credentials), state="inactive"))) == "ann"
    assert chosen(done(state, UpdateRegistry(id=max(state.registries), state="inactive"))) is None


def test_login_asked_for_by_id_wins_if_it_is_for_the_images_registry() -> None:
    state = with_login(with_login(kept(), "bob"), "eve", "evil.example")
    ann, _, _ = state.registry_credentials
    assert chosen(state, wanted=ann) == "ann"
    assert chosen(state, "evil.example/web", wanted=ann) == "eve"


def test_docker_hub_is_one_registry_under_all_its_names() -> None:
    state = with_login(kept(), "hub", "https://index.docker.io/v1/")
    assert [chosen(state, image) for image in ("shop/web", "docker.io/shop/web", "index.docker.io/shop/web")] == [
        "hub"
    ] * 3


def test_logins_of_other_environments_are_not_used() -> None:
    state = kept()
    assert find_login(state, 7, IMAGE, state.hosts[1]) is None


def test_login_is_another_one_once_its_password_or_this_hosts_key_is() -> None:
    state = kept()
    (credential,) = state.registry_credentials
    before = find_login(state, DEV, IMAGE, state.hosts[1])
    assert before is not None
    assert before.key == b"copy"
    changed = done(state, UpdateRegistryCredential(id=credential, secret=SealedSecret(1, b"other")))
    assert find_login(changed, DEV, IMAGE, state.hosts[1]) != before
    stranger = msgspec.structs.replace(state.hosts[1], seal_key=b"k" * 32)
    assert find_login(state, DEV, IMAGE, stranger) != before
    renamed = done(state, UpdateRegistryCredential(id=credential, description="x"))
    assert find_login(renamed, DEV, IMAGE, state.hosts[1]) == before


def test_refused_pull_says_what_to_type() -> None:
    login = SealedLogin(3, "quay.io", "ann", SealedSecret(1, b"box"), b"key")
    reason = "cannot be pulled: unauthorized: authentication required"
    lost = explain_pull(IMAGE, SealedLogin(3, "quay.io", "ann", None, None), reason)
    assert "there is no password for ann" in lost
    assert "`node registry add quay.io --username ann`" in lost
    assert "`node registry add quay.io --username …`" in explain_pull(IMAGE, None, reason)
    assert "`node registry add quay.io --username ann`" in explain_pull(IMAGE, login, reason)
    assert explain_pull(IMAGE, login, "no such host") == "no such host"


def test_command_to_type_is_harmless_whatever_the_login_is_called() -> None:
    assert shlex.split(how_to_log_in("quay.io", "a; rm -rf $HOME").strip("`"))[-1] == "a; rm -rf $HOME"
