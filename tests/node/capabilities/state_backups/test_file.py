"""A backup's file opens only whole, unchanged, and with its key."""

import hashlib
from random import Random

import pytest
from hypothesis import given, strategies as st

from node.capabilities.state_backups.file import (
    SUM_BYTES,
    BackupContents,
    BackupError,
    BackupHeader,
    Recipient,
    decode_backup,
    encode_backup,
    key_of_passphrase,
    read_header,
    read_key_file,
    read_recipient,
    recipient_of_passphrase,
    render_key_file,
)
from node.model.sealing import generate_key_pair
from protocol.seal import DATAGRAM_SEAL_BYTES, MAX_STORED_BYTES, public_of

PRIVATE, PUBLIC = generate_key_pair(Random(1))
RECIPIENT = Recipient(PUBLIC).text
HEADER = BackupHeader(
    cluster="c" * 32, created=1, index=2, feature_level=4, version="0.4.0", host="h1", recipient=RECIPIENT
)


def contents_of(size: int) -> BackupContents:
    return BackupContents(state=Random(size).randbytes(size), term=3, gossip_key=b"gossip" * 5, keys={"ca": b"box"})


def summed(body: bytes) -> bytes:
    return body + hashlib.sha256(body).digest()


SMALL, LARGE = (encode_backup(HEADER, contents_of(size), Random(2)) for size in (20, 3 * MAX_STORED_BYTES))


@given(st.integers(0, 200) | st.integers(MAX_STORED_BYTES - 150, MAX_STORED_BYTES))
def test_file_gives_back_what_went_in_and_shows_only_its_header(size: int) -> None:
    data = encode_backup(HEADER, contents_of(size), Random(size))
    assert (read_header(data), decode_backup(data, PRIVATE)) == (HEADER, contents_of(size))
    assert b"gossip" not in data


def test_every_flipped_missing_or_added_byte_is_refused_without_the_key() -> None:
    for at, byte in enumerate(SMALL):
        before, after = SMALL[:at], SMALL[at + 1 :]
        for changed in (before + bytes([byte ^ 1]) + after, before + after, before, SMALL[: at + 1] + b"\0" + after):
            with pytest.raises(BackupError):
                read_header(changed)


@given(st.integers(0, 500) | st.integers(0, len(LARGE) - SUM_BYTES - 1), st.integers(1, 255))
def test_new_checksum_hides_no_change(at: int, bits: int) -> None:
    body = LARGE[:-SUM_BYTES]
    for changed in (body[:at] + bytes([body[at] ^ bits]) + body[at + 1 :], body[:at] + body[at + 1 :], body[:at]):
        with pytest.raises(BackupError):
            decode_backup(summed(changed), PRIVATE)


def test_chunks_cannot_be_swapped_or_left_out() -> None:
    size, body = DATAGRAM_SEAL_BYTES + MAX_STORED_BYTES, LARGE[:-SUM_BYTES]
    start = body.index(b"}\n") + 2 + 93
    head, (a, b, c, d) = body[:start], (body[at : at + size] for at in range(start, len(body), size))
    assert decode_backup(summed(head + a + b + c + d), PRIVATE)
    for changed in (b + a + c + d, a + b + c, a + c + d):
        with pytest.raises(BackupError, match="was changed"):
            decode_backup(summed(head + changed), PRIVATE)


def test_other_key_and_later_format_are_named() -> None:
    with pytest.raises(BackupError, match=f"not that of {RECIPIENT}"):
        decode_backup(SMALL, generate_key_pair(Random(9))[0])
    with pytest.raises(BackupError, match="later release"):
        read_header(summed(SMALL[:-SUM_BYTES].replace(b"backup 2", b"backup 3")))


def test_file_does_not_pass_for_one_of_the_earlier_format() -> None:
    with pytest.raises(BackupError, match="was changed"):
        decode_backup(summed(SMALL[:-SUM_BYTES].replace(b"backup 2", b"backup 1")), PRIVATE)


def test_key_with_a_typing_error_or_of_the_wrong_kind_is_refused() -> None:
    assert read_key_file(render_key_file(PRIVATE)) == PRIVATE
    wrong = [RECIPIENT[:at] + "ab"[each == "a"] + RECIPIENT[at + 1 :] for at, each in enumerate(RECIPIENT)]
    for text in (*wrong, RECIPIENT[:-1], "", "é", render_key_file(PRIVATE).split()[-1], Recipient(bytes(32)).text):
        with pytest.raises(BackupError):
            read_recipient(text)


def test_passphrase_stands_for_one_key_however_its_letters_are_composed() -> None:
    recipient = read_recipient(recipient_of_passphrase("cr\u00e8me de la horse", Random(1)).text)
    assert public_of(key_of_passphrase("cre\u0300me de la horse", recipient.salt)) == recipient.public
    assert recipient.public.hex()[:16] == "c9b10ebee8451611", "files of earlier releases would not open"
    with pytest.raises(BackupError, match="at least 12"):
        recipient_of_passphrase("horse", Random(1))
