"""OpenLDAP as a login provider, against a real slapd."""

import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from node.auth.providers.ldap import MAX_FOUND, MAX_GROUPS, OpenLdap, OpenLdapSettings, _LdapProvider
from node.auth.providers.provider import LoginRefused, PasswordProvider, ProviderError, ProviderUser
from scripts.lablib.directories import BASE, PASSWORD, SERVICE_PASSWORD, Slapd, slapd
from scripts.lightlib.cluster import free_port

pytestmark = pytest.mark.tier(2)


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Slapd]:
    with slapd(tmp_path) as running:
        yield running


def provider(server: Slapd, secret: str = SERVICE_PASSWORD, /, **fields: object) -> PasswordProvider:
    return OpenLdap(msgspec.convert({**server.settings, **fields}, OpenLdapSettings), secret)


def groups_of(person: ProviderUser) -> set[str]:
    return {group.login for group in person.groups}


def failed_step(ldap: PasswordProvider) -> str:
    with pytest.raises(ProviderError) as raised:
        ldap.check()
    assert SERVICE_PASSWORD not in str(raised.value)
    return raised.value.step


def test_person_logs_in_with_starttls_with_ldaps_and_if_asked_for_in_plaintext(server: Slapd) -> None:
    alice = provider(server).log_in("Alice", PASSWORD)
    assert (alice.identity.type, alice.identity.login, alice.identity.name) == ("openldap_user", "alice", "Alice")
    assert [(group.type, group.name) for group in alice.groups] == [("openldap_group", "devs")]
    assert provider(server, tls=True, port=server.ldaps_port).log_in("alice", PASSWORD) == alice
    binds = [line for line in server.log().splitlines() if "mech=SIMPLE" in line and "cn=admin" not in line]
    assert binds
    assert not [line for line in binds if line.endswith(" ssf=0")]
    assert provider(server, startTls=False, allowPlaintext=True).log_in("alice", PASSWORD) == alice


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"startTls": False}, "unencrypted"),
        ({"server": "ldaps://ldap"}, "not a URL"),
        ({"server": "ldap:x"}, "HOST:PORT"),
        ({"server": ""}, "1 to 5"),
        ({"server": "a,b,c,d,e,f"}, "1 to 5"),
        ({"domain": "example.com"}, "as a DN"),
        ({"connectionTimeout": 0}, "milliseconds"),
        ({"userLoginField": "uid=*)(cn"}, "userLoginField"),
        ({"userObjectClass": ""}, "userObjectClass"),
        ({"groupMemberMappingAttribute": "member:dn:"}, "groupMemberMappingAttribute"),
    ],
)
def test_settings_are_refused_with_the_reason(fields: dict[str, object], words: str) -> None:
    with pytest.raises(msgspec.ValidationError, match=words):
        msgspec.convert({"server": "ldap", "domain": BASE, **fields}, OpenLdapSettings)


def test_port_follows_from_tls_unless_it_is_given() -> None:
    settings = OpenLdapSettings(server="a, b:1636 [::1]", domain=BASE, tls=True)
    assert settings.addresses() == [("a", 636), ("b", 1636), ("::1", 636)]


def test_settings_do_not_load_the_library() -> None:
    code = "import sys, node.auth.providers.ldap; sys.exit('ldap3' in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True)


def test_empty_password_is_refused_without_a_connection(server: Slapd) -> None:
    server.stop()
    for password in ("", "\0"):
        with pytest.raises(LoginRefused):
            provider(server).log_in("alice", password)


def test_wrong_password_and_names_that_are_filters_are_refused(server: Slapd) -> None:
    ldap = provider(server)
    with pytest.raises(LoginRefused, match="invalidCredentials"):
        ldap.log_in("alice", "wrong")
    for login in ("carol", "*", "al*", "alice)(uid=*", "\\61lice", "alice\0", " alice", "ａlice"):
        with pytest.raises(LoginRefused, match="nobody"):
            ldap.log_in(login, PASSWORD)
    assert not [*ldap.search("*", ""), *ldap.search("a)(uid=", ""), *ldap.search("", "")]


def test_name_and_password_may_have_any_characters(server: Slapd) -> None:
    server.set(server.person("bob"), "uid", "bob", "jö (*) \\")
    server.set(server.person("bob"), "userPassword", "ﬁ²\u00a0ß")
    assert provider(server).log_in("jö (*) \\", "ﬁ²\u00a0ß").identity.name == "Bob"


def test_name_of_two_people_is_refused(server: Slapd) -> None:
    server.set(server.person("bob"), "uid", "bob", "alice")
    with pytest.raises(LoginRefused, match="several"):
        provider(server).log_in("alice", PASSWORD)


def test_each_failure_names_its_step(server: Slapd, tmp_path: Path) -> None:
    provider(server).check()
    assert failed_step(provider(server, port=free_port())) == "connection"
    assert failed_step(provider(server, tls=True)) == "connection"
    assert failed_step(provider(server, port=server.ldaps_port)) == "connection"
    assert failed_step(provider(server, certificateAuthority="")) == "certificate"
    assert failed_step(provider(server, certificateAuthority="nönsense")) == "certificate"
    assert failed_step(provider(server, server="localhost")) == "certificate"
    assert failed_step(provider(server, server="localhost", tls=True, port=server.ldaps_port)) == "certificate"
    with slapd(tmp_path / "other", has_tls=False) as other:
        assert failed_step(provider(other)) == "connection"
        assert "cn=corral" not in "".join(line for line in other.log().splitlines() if "BIND" in line)
    assert failed_step(provider(server, "wrong")) == "bind"
    assert failed_step(provider(server, "")) == "bind"
    assert failed_step(provider(server, domain="dc=other")) == "search"


def test_next_server_is_used_when_one_is_down_or_silent(server: Slapd) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        servers = f"127.0.0.1:{free_port()}, 127.0.0.1:{silent.getsockname()[1]}, 127.0.0.1"
        assert provider(server, server=servers).log_in("alice", PASSWORD)


def test_referral_is_not_followed(server: Slapd, tmp_path: Path) -> None:
    with slapd(tmp_path / "other") as other:
        other.add_person("carol")
        server.apply(
            f"dn: ou=far,{BASE}\nobjectClass: referral\nobjectClass: extensibleObject\n"
            f"ref: ldap://127.0.0.1:{other.port}/ou=people,{BASE}\n"
        )
        before = other.log().count("ACCEPT")
        with pytest.raises(LoginRefused):
            provider(server).log_in("carol", PASSWORD)
        assert failed_step(provider(server, domain=f"ou=far,{BASE}")) == "search"
        assert other.log().count("ACCEPT") == before


def test_identity_follows_a_renamed_person_and_not_the_name(server: Slapd) -> None:
    ldap = provider(server)
    bob = ldap.log_in("bob", PASSWORD)
    server.apply(f"dn: {server.person('bob')}\nchangetype: modrdn\nnewrdn: uid=rob\ndeleteoldrdn: 1\n")
    server.add_person("bob")
    assert ldap.confirm(bob).identity.login == "rob"
    assert ldap.log_in("bob", PASSWORD).identity.id != bob.identity.id
    server.delete(server.person("rob"))
    with pytest.raises(LoginRefused, match="no longer"):
        ldap.confirm(bob)


def test_wrong_settings_or_rights_do_not_look_as_if_everyone_was_deleted(server: Slapd, tmp_path: Path) -> None:
    alice = provider(server).log_in("alice", PASSWORD)
    with slapd(tmp_path / "other", extra="access to attrs=entryUUID by * none") as other:
        for ldap in (
            provider(server, "wrong"),
            provider(server, domain=f"ou=gone,{BASE}"),
            provider(server, domain=f"ou=groups,{BASE}"),
            provider(server, userObjectClass="account"),
            provider(server, userLoginField="mail"),
            provider(server, "", serviceAccountUsername=""),
            provider(server, PASSWORD, serviceAccountUsername=server.person("bob")),
            provider(other),
        ):
            with pytest.raises(ProviderError):
                ldap.confirm(alice)
            with pytest.raises(ProviderError):
                ldap.log_in("alice", PASSWORD)


def test_directory_that_anyone_may_read_needs_no_service_account(tmp_path: Path) -> None:
    with slapd(tmp_path, extra="access to * by * read") as server:
        ldap = provider(server, "", serviceAccountUsername="")
        assert groups_of(ldap.log_in("alice", PASSWORD)) == {"devs"}
        with pytest.raises(LoginRefused):
            ldap.log_in("alice", "wrong")


@pytest.mark.parametrize(
    ("attribute", "good", "bad", "fields"),
    [
        ("pwdAccountLockedTime", "20200101000000Z", "000001010000Z", {}),
        ("shadowExpire", "99999", "1", {}),
        ("pwdEndTime", "29990101000000Z", "20200101000000Z", {}),
        ("employeeType", "TRUE", "FALSE", {"userEnabledAttribute": "employeeType"}),
        ("employeeType", "512", "514", {"userEnabledAttribute": "employeeType", "userDisabledBitMask": 2}),
    ],
)
def test_disabled_account_is_refused(
    server: Slapd, attribute: str, good: str, bad: str, fields: dict[str, str]
) -> None:
    ldap = provider(server, **fields)
    alice = ldap.log_in("alice", PASSWORD)
    server.set(server.person("alice"), attribute, good)
    assert ldap.confirm(alice) == alice
    server.set(server.person("alice"), attribute, bad)
    with pytest.raises(LoginRefused, match="disabled"):
        ldap.confirm(alice)
    with pytest.raises(LoginRefused):
        ldap.log_in("alice", PASSWORD)


def test_groups_are_found_in_each_of_the_four_ways(server: Slapd) -> None:
    dn = server.person("alice")
    alice = provider(server).log_in("alice", PASSWORD)
    server.add_group("primary", [], 77)
    server.set(dn, "gidNumber", "77")
    server.apply(f"dn: {server.group('named')}\nobjectClass: groupOfNames\nmember: {dn}\n")
    assert groups_of(provider(server).confirm(alice)) == {"devs", "primary"}
    for of_group, of_person in (("member", ""), ("", "memberOf")):
        fields = {"groupMemberMappingAttribute": of_group, "userMemberAttribute": of_person}
        assert groups_of(provider(server, groupObjectClass="groupOfNames", **fields).confirm(alice)) == {"named"}
    server.set(server.group("devs"), "memberUid")
    assert groups_of(provider(server).confirm(alice)) == {"primary"}


def test_groups_and_results_are_bounded(server: Slapd) -> None:
    record = "dn: {}\nobjectClass: posixGroup\ngidNumber: 1\nmemberUid: bob\n\n"
    server.apply("".join(record.format(server.group(f"team{number}")) for number in range(MAX_GROUPS + 1)))
    server.add_group("team", [])
    ldap = provider(server)
    assert len(ldap.log_in("bob", PASSWORD).groups) == MAX_GROUPS
    found = ldap.search("team", "")
    assert (len(found), found[0].login) == (MAX_FOUND, "team")


def test_low_limit_of_the_server_does_not_hide_a_second_person(tmp_path: Path) -> None:
    with slapd(tmp_path, extra="sizelimit 1") as server:
        server.set(server.person("bob"), "uid", "bob", "alice")
        with pytest.raises(ProviderError, match="sizeLimitExceeded"):
            provider(server).log_in("alice", PASSWORD)


def test_people_and_groups_are_searched_and_found(server: Slapd) -> None:
    server.add_group("alpinists", [])
    ldap = provider(server)
    alice, group = ldap.search("AL", "")
    assert (alice.login, group.login, group.type) == ("alice", "alpinists", "openldap_group")
    assert [ldap.find(one.type, one.id, "") for one in (alice, group)] == [alice, group]
    for kind, id in ((group.type, alice.id), (alice.type, "*"), ("github_user", alice.id)):
        assert ldap.find(kind, id, "") is None


def test_a_kind_of_directory_must_say_who_has_ended_and_who_is_a_member() -> None:
    assert _LdapProvider.__abstractmethods__ == {"_has_ended", "_membership"}
