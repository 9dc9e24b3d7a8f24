"""The suffix of the domains that templates propose."""

from msgspec.structs import replace

from node.plan.proposed_domains import SUFFIX_SETTING, is_suffix, proposed_suffix
from node.state.traffic.certificates import is_public
from tests.fakes.states import grown


def test_suffix_has_the_address_that_the_client_uses_or_else_a_public_one() -> None:
    state = grown(2)
    hosts = {n: replace(state.hosts[n], address=each, state="active") for n, each in ((1, "10.0.0.1"), (2, "1.2.3.4"))}
    state = replace(state, hosts=hosts)
    assert proposed_suffix(state, 5, "10.0.0.1") == "10-0-0-1.sslip.io"
    assert proposed_suffix(state, 5, "localhost") == "1-2-3-4.sslip.io"
    assert proposed_suffix(state, None, "10.0.0.1") == "internal"
    assert proposed_suffix(replace(state, settings={SUFFIX_SETTING: "apps.example"}), 5, "") == "apps.example"


def test_suffix_gives_valid_names() -> None:
    assert all(map(is_suffix, ("internal", "{ip}.nip.io", "apps.example.com")))
    assert not any(map(is_suffix, ("*.example.com", "x{ip}.nip.io", "{ip}", "a b")))


def test_name_with_a_private_address_is_never_ordered() -> None:
    names = ("10-0-0-1", "100-64-0-1", "1-2-3-4", "a-b-c-d")
    assert [is_public(f"wiki.{each}.sslip.io") for each in names] == [False, False, True, True]
