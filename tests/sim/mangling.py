"""What arrives from somebody whose release, memory or will is not sound: nearly what was sent."""

from random import Random
from typing import Any

import msgpack

ODD: tuple[Any, ...] = (None, -1, 0, 7, 2**64 - 1, 0.5, "", "x" * 300, b"", b"\xff" * 40, [], [[[]]], {}, True)


def mangle(data: bytes, rng: Random) -> bytes:
    """Return other bytes: some are missing, changed or added, or one value in a msgpack record is another.

    Takes one number from `rng`, however long `data` is.
    """
    own = Random(rng.getrandbits(64))
    if not data:
        return own.randbytes(3)
    match own.randrange(6):
        case 0:
            return data[: int(own.random() * len(data))]
        case 1:
            return data + own.randbytes(own.choice([1, 9]))
        case 2:
            place = int(own.random() * len(data))
            return data[:place] + bytes([data[place] ^ 1 << own.randrange(8)]) + data[place + 1 :]
        case _:
            try:
                record = msgpack.unpackb(data, strict_map_key=False)
            except ValueError, msgpack.UnpackException:
                return data[::-1]
            return bytes(msgpack.packb(_with_odd_value(record, own)))


def _with_odd_value(record: Any, rng: Random) -> Any:
    """Return the record with one value in it replaced, at any depth."""
    if not isinstance(record, list | dict) or not record or rng.random() < 0.1:
        return rng.choice(ODD)
    changed: Any = record.copy()
    key = rng.choice(list(record)) if isinstance(record, dict) else rng.randrange(len(record))
    changed[key] = _with_odd_value(record[key], rng)
    return changed
