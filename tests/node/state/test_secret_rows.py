"""No row can hold a sealed secret that key rotations overlook, and secrets of release 0.4.0 still open."""

from types import SimpleNamespace
from typing import Any, get_args

import msgspec

from node.commands.secrets import SecretTable
from node.model import TABLE_OF, RegistryCredential, SealedSecret, State
from node.model.secret_purposes import password_purpose
from node.state.secrets import SECRET_ROW_TYPES


def sealed_fields(hint: Any, path: str) -> set[str]:
    """Return the path of each SealedSecret within a type."""
    if hint is SealedSecret:
        return {path}
    inner = [(each, path) for each in get_args(hint)]
    if isinstance(hint, type) and issubclass(hint, msgspec.Struct):
        inner = [(field.type, f"{path}.{field.name}") for field in msgspec.structs.fields(hint)]
    return {found for each in inner for found in sealed_fields(*each)}


def test_each_sealed_secret_of_the_state_can_be_sealed_again() -> None:
    tables = {TABLE_OF[kind] for kind in SECRET_ROW_TYPES}
    assert sealed_fields(State, "state") == {f"state.{table}.secret" for table in tables}
    assert tables == set(get_args(SecretTable)), "a new table is a new value on the wire, which needs a feature level"
    assert all(hasattr(kind, "environment_id") for kind in SECRET_ROW_TYPES)


def test_purposes_are_those_of_the_released_format() -> None:
    def purpose(kind: Any) -> str:
        row = SimpleNamespace(**{name: name.upper() for name in kind.__struct_fields__})
        row.identity, row.settings = SimpleNamespace(id="ID"), {"endpoint": "URL"}
        return password_purpose("ADDRESS") if kind is RegistryCredential else str(kind.secret_purpose.fget(row))

    assert {TABLE_OF[kind]: purpose(kind) for kind in SECRET_ROW_TYPES} == {
        "alert_receivers": "destination of receiver UUID",
        "backup_repositories": "keys of repository LOCATION",
        "catalog_sources": "password of git repository URL",
        "certificates": "key of certificate UUID",
        "control_planes": "authorities of control plane UUID",
        "dns_providers": "token of DNS provider DRIVER at URL",
        "domain_certificates": "key of domain NAME",
        "domain_issuers": "keys of issuer UUID",
        "external_accounts": "token of ID at REALM",
        "git_sources": "password of git repository URL",
        "login_providers": "secret of KIND {'endpoint': 'URL'}",
        "machines": "keys of DRIVER at URL",
        "registry_credentials": "password at ADDRESS",
        "second_factors": "TOTP key of account ACCOUNT_ID",
        "secrets": "value of secret UUID",
        "tokens": "secret of join token TOKEN_ID",
    }
