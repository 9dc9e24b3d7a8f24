"""The names for which HAProxy may choose a certificate."""

from node.model import SealedSecret
from node.state.traffic.certificates import ServedCertificate, sni_filter


def test_wildcard_is_not_chosen_for_a_name_with_an_uploaded_certificate() -> None:
    names = ["*.a.test", "b.a.test", "c.b.a.test"]
    served = [ServedCertificate("u", "", SealedSecret(1, b""), "uploaded", name=each) for each in names]
    assert [sni_filter(each, served) for each in names] == ["*.a.test !b.a.test", *names[1:]]
