"""The keys that are derived from the shared one, and what is sealed with them."""

import pytest
from hypothesis import given, strategies as st

from node.auth.ring import SEALING, SIGNING
from protocol.errors import AuthenticityError
from protocol.seal import derive_key, open_stored, seal_stored

OLD, NEW, FOREIGN = bytes([1]) * 32, bytes([2]) * 32, bytes([3]) * 32
NONCE = bytes(range(12))


def test_purposes_and_rings_have_keys_of_their_own() -> None:
    assert len({OLD, *(derive_key(key, use) for key in (OLD, FOREIGN) for use in (SIGNING, SEALING))}) == 5


def test_derivation_stays_as_it_is_since_stored_secrets_depend_on_it() -> None:
    assert derive_key(OLD, SEALING).hex() == "a3b33ea7aaf02c371772a9eaeb77314ade49f5abbcd3f0bc68f0a74af5263a73"
    assert derive_key(OLD, SIGNING).hex() == "c6cb2aab994e264b56d0eef9ffbec75d4428c3dfbd7fb7ae4a32b2a5a8c4dca4"


@given(plaintext=st.binary(max_size=200), context=st.binary(max_size=40), nonce=st.binary(min_size=12, max_size=12))
def test_secret_opens_for_its_own_context_only(plaintext: bytes, context: bytes, nonce: bytes) -> None:
    sealed = seal_stored(OLD, plaintext, nonce=nonce, context=context)
    assert open_stored([OLD], sealed, context=context) == plaintext
    with pytest.raises(AuthenticityError):
        open_stored([OLD], sealed, context=context + b"!")


def test_secret_opens_as_long_as_its_key_is_in_the_ring() -> None:
    sealed = seal_stored(OLD, b"hush", nonce=NONCE, context=b"registry 5")
    assert open_stored([NEW, OLD], sealed, context=b"registry 5") == b"hush"
    with pytest.raises(AuthenticityError, match="does not use"):
        open_stored([NEW], sealed, context=b"registry 5")


@given(blob=st.binary(max_size=200))
def test_any_other_bytes_are_refused(blob: bytes) -> None:
    with pytest.raises(AuthenticityError):
        open_stored([OLD], blob, context=b"")


@pytest.mark.parametrize("place", [0, 2, 7, 20, -1])
def test_altered_secret_is_refused(place: int) -> None:
    sealed = bytearray(seal_stored(OLD, b"hush", nonce=NONCE, context=b""))
    sealed[place] ^= 1
    with pytest.raises(AuthenticityError):
        open_stored([OLD], bytes(sealed), context=b"")


def test_nonce_of_another_length_and_overlong_secret_are_refused_before_sealing() -> None:
    with pytest.raises(ValueError, match="nonce"):
        seal_stored(OLD, b"hush", nonce=b"short", context=b"")
    with pytest.raises(ValueError, match="at most"):
        seal_stored(OLD, bytes(64 * 1024 + 1), nonce=NONCE, context=b"")
