"""Hand-made keys and certificates whose numbers are too large, which no library would generate."""

import base64

RSA, DSA, DH = (bytes.fromhex(each) for each in ("2a864886f70d010101", "2a8648ce380401", "2a864886f70d010301"))
"""The object identifiers of key algorithms."""
NULL = b"\x05\0"


def tagged(tag: int, *parts: bytes) -> bytes:
    """Encode one DER value."""
    size = len(content := b"".join(parts))
    length = bytes([size]) if size < 128 else bytes([0x81, size]) if size < 256 else b"\x82" + size.to_bytes(2)
    return bytes([tag]) + length + content


def sequence(*parts: bytes) -> bytes:
    return tagged(0x30, *parts)


def ones(bits: int) -> bytes:
    """Encode the largest integer that has this many bits."""
    return tagged(2, ((1 << bits) - 1).to_bytes(bits // 8 + 1))


def pem(label: str, der: bytes) -> str:
    return f"-----BEGIN {label}-----\n{base64.encodebytes(der).decode()}-----END {label}-----\n"


def _algorithm(oid: bytes, bits: int) -> bytes:
    return sequence(tagged(6, oid), sequence(ones(bits), ones(256) if oid == DSA else b"", ones(2)))


def private_key(oid: bytes, bits: int) -> str:
    """Return a DSA or DH key in PKCS #8, whose public half a library computes while it loads the key."""
    return pem("PRIVATE KEY", sequence(ones(0), _algorithm(oid, bits), tagged(4, ones(bits - 1))))


def public_key(oid: bytes, bits: int, exponent_bits: int = 17) -> bytes:
    if oid == RSA:
        return sequence(sequence(tagged(6, RSA), NULL), tagged(3, b"\0", sequence(ones(bits), ones(exponent_bits))))
    return sequence(_algorithm(oid, bits), tagged(3, b"\0", ones(bits - 1)))


def certificate_for(key: bytes, serial_bits: int = 8, signature_bits: int = 2048) -> str:
    """Return a certificate that names itself as its issuer; its signature is wrong."""
    name = sequence(tagged(0x31, sequence(tagged(6, b"\x55\x04\x03"), tagged(12, b"costly"))))
    algorithm, validity = sequence(tagged(6, RSA[:-1] + b"\x0b"), NULL), sequence(tagged(23, b"300101000000Z") * 2)
    signed = sequence(ones(serial_bits), algorithm, name, validity, name, key)
    return pem("CERTIFICATE", sequence(signed, algorithm, tagged(3, b"\0", b"\x55" * (signature_bits // 8))))
