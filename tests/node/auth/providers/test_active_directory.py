"""Active Directory as a login provider, against Samba as a domain controller."""

from collections.abc import Iterator

import msgspec
import pytest

from node.auth.providers.ldap import ActiveDirectory, ActiveDirectorySettings
from node.auth.providers.provider import LoginRefused, PasswordProvider, ProviderError
from scripts.lablib.directories import BASE, PASSWORD, SERVICE_PASSWORD, Samba, samba

pytestmark = pytest.mark.tier(4)


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Samba]:
    with samba(tmp_path_factory.mktemp("ad")) as running:
        yield running


def provider(server: Samba, secret: str = SERVICE_PASSWORD, /, **fields: object) -> PasswordProvider:
    return ActiveDirectory(msgspec.convert({**server.settings, **fields}, ActiveDirectorySettings), secret)


def test_person_logs_in_by_each_of_their_names(server: Samba) -> None:
    alice = provider(server).log_in("alice", PASSWORD)
    assert (alice.identity.type, alice.identity.login) == ("ldap_user", "alice")
    ldap = provider(server, tls=True, port=636, loginDomain="EXAMPLE", serviceAccountUsername="corral")
    for login in ("ALICE", "example\\alice", "alice@example.com"):
        assert ldap.log_in(login, PASSWORD) == alice
    for login, password in (("other\\alice", PASSWORD), ("al*", PASSWORD), ("alice", "wrong"), ("alice", "")):
        with pytest.raises(LoginRefused):
            ldap.log_in(login, password)


def test_nested_and_primary_groups_count(server: Samba) -> None:
    server.add_person("nina")
    server.add_group("inner (1)", ["nina"])
    server.add_group("outer", ["inner (1)"])
    server.add_group("staff", ["Domain Users"])
    ldap = provider(server)
    nina = ldap.log_in("nina", PASSWORD)
    assert {group.name for group in nina.groups} == {"inner (1)", "outer", "Domain Users", "Users", "staff"}
    server.set(server.dn("outer"), "member")
    assert {group.name for group in set(nina.groups) - set(ldap.confirm(nina).groups)} == {"outer"}


@pytest.mark.parametrize(("attribute", "value"), [("userAccountControl", "514"), ("accountExpires", f"{13 * 10**16}")])
def test_disabled_or_expired_account_is_refused(server: Samba, attribute: str, value: str) -> None:
    server.add_person(attribute)
    ldap = provider(server)
    person = ldap.log_in(attribute, PASSWORD)
    server.set(server.dn(attribute), attribute, value)
    with pytest.raises(LoginRefused, match="disabled"):
        ldap.confirm(person)
    with pytest.raises(LoginRefused):
        ldap.log_in(attribute, PASSWORD)


def test_identity_follows_a_renamed_person_until_they_are_deleted(server: Samba) -> None:
    server.add_person("rita")
    ldap = provider(server)
    rita = ldap.log_in("rita", PASSWORD)
    server.set(server.dn("rita"), "sAMAccountName", "greta")
    assert ldap.confirm(rita).identity.login == "greta"
    server.delete(server.dn("rita"))
    with pytest.raises(LoginRefused, match="no longer"):
        ldap.confirm(rita)


def test_wrong_settings_give_no_verdict(server: Samba) -> None:
    alice = provider(server).log_in("alice", PASSWORD)
    for ldap, words in (
        (provider(server, "wrong"), "data 52e"),
        (provider(server, startTls=False, allowPlaintext=True), "set tls or startTls"),
        (provider(server, "", serviceAccountUsername=""), "cannot search"),
        (provider(server, domain=f"ou=Domain Controllers,{BASE}"), "no person"),
        (provider(server, userEnabledAttribute="employeeType"), "shows no employeeType"),
    ):
        with pytest.raises(ProviderError, match=words):
            ldap.confirm(alice)


def test_people_and_groups_are_searched_and_found_but_no_computers(server: Samba) -> None:
    ldap = provider(server)
    found = [*ldap.search("bo", ""), *ldap.search("devs", ""), *ldap.search("dc", "")]
    assert [(one.type, one.login) for one in found] == [("ldap_user", "bob"), ("ldap_group", "devs")]
    assert [ldap.find(one.type, one.id, "") for one in found] == found
