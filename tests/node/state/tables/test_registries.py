"""Registries, logins, certificates and the keys behind them, as far as the state can judge."""

from typing import Any

import msgspec
import pytest

from node.commands import (
    AddEnvironmentKey,
    AnyCommand,
    CreateCertificate,
    CreateEnvironment,
    CreateRegistry,
    CreateRegistryCredential,
    PurgeRows,
    RemoveEnvironment,
    RemoveHost,
    ShareEnvironmentKey,
    UpdateCertificate,
    UpdateRegistry,
    UpdateRegistryCredential,
)
from node.model import DEFAULT_ENVIRONMENT_ID, Refused, SealedSecret, State
from node.state.apply import apply
from node.state.tables.registries import MAX_CERTIFICATES, MAX_CREDENTIALS, MAX_REGISTRIES
from tests.fakes.states import done, grown, launch, with_stack
from tests.node.state.tables.test_containers import standalone

DEV = DEFAULT_ENVIRONMENT_ID
SECRET = SealedSecret(1, b"box")


def kept(hosts: int = 1) -> State:
    """An environment with a key, a registry and a login at it."""
    state = grown(hosts)
    state = done(state, key())
    state = done(state, CreateRegistry(uuid="r", environment_id=DEV, address="quay.io"))
    return done(state, login(state))


def key(**fields: Any) -> AnyCommand:
    command = AddEnvironmentKey(
        uuid="k", environment_id=DEV, after=0, public=bytes(32), copies={bytes(32).hex(): b"copy"}
    )
    return msgspec.structs.replace(command, **fields)


def login(state: State, **fields: Any) -> AnyCommand:
    (registry,) = state.registries
    command = CreateRegistryCredential(uuid="l", registry_id=registry, username="ann", secret=SECRET)
    return msgspec.structs.replace(command, **fields)


def certificate(name: str = "www", **fields: Any) -> AnyCommand:
    command = CreateCertificate(uuid=name, environment_id=DEV, name=name, cert="PEM", secret=SECRET)
    return msgspec.structs.replace(command, **fields)


def refusal(state: State, command: AnyCommand) -> Refused:
    applied = apply(state, command, at=7)
    assert isinstance(applied.result, Refused), applied.result
    assert applied.state is state
    return applied.result


def test_removed_registry_takes_its_logins_and_their_secrets_along() -> None:
    state = kept()
    (registry,), (credential,) = state.registries, state.registry_credentials
    state = done(state, UpdateRegistry(id=registry, state="removed"), at=9)
    gone = state.registry_credentials[credential]
    assert (gone.state, gone.removed, gone.secret) == ("removed", 9, None)


def test_registry_stays_until_its_logins_are_purged() -> None:
    state = kept()
    (registry,), (credential,) = state.registries, state.registry_credentials
    state = done(state, UpdateRegistry(id=registry, state="removed"))
    state = done(state, PurgeRows(rows=(("registries", registry),)))
    assert list(state.registries) == [registry]
    state = done(state, PurgeRows(rows=(("registries", registry), ("registry_credentials", credential))))
    assert not state.registries


def test_removed_environment_takes_all_that_it_kept_along() -> None:
    state = done(grown(1), CreateEnvironment(uuid="e", name="test"))
    state = done(state, key(environment_id=7))
    state = done(state, CreateRegistry(uuid="r", environment_id=7, address="quay.io"))
    state = done(state, login(state))
    state = done(state, certificate(environment_id=7))
    state = done(state, RemoveEnvironment(id=7))
    (registry,), (credential,) = state.registries.values(), state.registry_credentials.values()
    (pair,) = state.certificates.values()
    assert (registry.state, credential.state, pair.state) == ("removed",) * 3
    assert (credential.secret, pair.secret) == (None, None)
    assert not state.environment_keys


def test_secret_under_a_key_of_another_environment_or_none_is_refused() -> None:
    state = done(kept(), CreateEnvironment(uuid="e", name="test"))
    state = done(state, key(environment_id=7))
    for key_id in (2, 3):
        assert refusal(state, login(state, secret=SealedSecret(key_id, b"box"))).code == "Conflict"
    assert refusal(state, certificate(secret=SealedSecret(2, b"box"))).code == "Conflict"


def test_sealed_secret_has_a_bound() -> None:
    state = kept()
    assert refusal(state, login(state, secret=SealedSecret(1, bytes(70_000)))).code == "MaxLengthExceeded"


def test_secrets_go_with_the_last_host_that_could_read_them() -> None:
    state = kept()
    (credential,) = state.registry_credentials
    state = done(state, RemoveHost(id=1))
    assert state.registry_credentials[credential].secret is None
    assert state.registry_credentials[credential].state == "active"
    assert not state.environment_keys


def test_key_is_shared_with_living_hosts_only() -> None:
    state = done(kept(), ShareEnvironmentKey(id=1, copies={"6b" * 32: b"copy"}))
    assert state.environment_keys[1].copies.keys() == {bytes(32).hex()}
    assert refusal(state, key(after=1, copies={"6b" * 32: b"copy"})).code == "InvalidReference"
    assert refusal(state, ShareEnvironmentKey(id=1, copies={bytes(32).hex(): bytes(300)})).code == "MaxLengthExceeded"


def test_certificates_names_are_unique_in_their_environment_whatever_their_case() -> None:
    state = done(done(kept(), certificate("www")), certificate("mail"))
    assert refusal(state, certificate("WWW")).code == "NotUnique"
    ids = {row.name: row.id for row in state.certificates.values()}
    assert refusal(state, UpdateCertificate(id=ids["mail"], name="www")).code == "NotUnique"
    state = done(state, UpdateCertificate(id=ids["www"], name="www", state="removed"))
    assert done(state, certificate("www"))


def test_empty_chain_takes_the_chain_away() -> None:
    state = done(kept(), certificate(chain="PEM"))
    (row,) = state.certificates.values()
    assert row.chain == "PEM"
    assert done(state, UpdateCertificate(id=row.id, chain="")).certificates[row.id].chain is None


def test_login_of_a_container_must_be_for_the_images_registry() -> None:
    state = with_stack(kept())
    (credential,) = state.registry_credentials
    fits = launch(image_uuid="docker:quay.io/shop/web", registry_credential_id=credential)
    assert done(state, msgspec.structs.replace(standalone(), launch=fits))
    for wrong in (
        launch(image_uuid="docker:evil.example/web", registry_credential_id=credential),
        launch(image_uuid="docker:quay.io/shop/web", registry_credential_id=99),
    ):
        refused = refusal(state, msgspec.structs.replace(standalone(), launch=wrong))
        assert (refused.code, refused.field) == ("InvalidReference", "registryCredentialId")


@pytest.mark.parametrize(
    ("table", "most"),
    [("registries", MAX_REGISTRIES), ("registry_credentials", MAX_CREDENTIALS), ("certificates", MAX_CERTIFICATES)],
)
def test_environment_keeps_so_many_of_each_and_no_more(table: str, most: int) -> None:
    state = done(kept(), certificate())
    (row,) = getattr(state, table).values()
    rows = {row.id: row} | {n: msgspec.structs.replace(row, id=n, name=f"n{n}") for n in range(100, 100 + most - 1)}
    full = msgspec.structs.replace(state, **{table: rows})
    command = {
        "registries": CreateRegistry(uuid="x", environment_id=DEV, address="a.example"),
        "registry_credentials": login(state),
        "certificates": certificate("another"),
    }[table]
    assert refusal(full, command).code == "MaxLimitExceeded"
    fewer = msgspec.structs.replace(full, **{table: dict(list(rows.items())[1:]) | {row.id: row}})
    del getattr(fewer, table)[100]
    assert done(fewer, command)


def test_login_that_is_sent_back_without_a_password_keeps_it() -> None:
    state = kept()
    (credential,) = state.registry_credentials
    state = done(state, UpdateRegistryCredential(id=credential, username="bob"))
    row = state.registry_credentials[credential]
    assert (row.username, row.secret) == ("bob", SECRET)
