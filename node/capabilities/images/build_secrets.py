"""Takes the secrets of a build from the beginning of its upload. They stay in memory, and no error quotes them."""

import msgspec

from node.model.local_images import BUILD_SECRET_ID, MAX_BUILD_SECRETS, MAX_SECRETS_LINE
from node.ports import EngineError, ReadBytes


async def split_secrets(read: ReadBytes) -> tuple[dict[str, bytes], ReadBytes]:
    """Return the secrets in the first line of an upload by id, and a reader of the rest. Raises EngineError."""
    received, data = bytearray(), b""
    while b"\n" not in data and len(received) <= MAX_SECRETS_LINE and (data := await read()):
        received += data
    line, newline, rest = bytes(received).partition(b"\n")
    try:
        secrets = msgspec.json.decode(line, type=dict[str, bytes]) if newline else None
    except msgspec.MsgspecError, UnicodeError:
        secrets = None
    if secrets is None or len(secrets) > MAX_BUILD_SECRETS or not all(map(BUILD_SECRET_ID.fullmatch, secrets)):
        limits = f"at most {MAX_BUILD_SECRETS} secrets in {MAX_SECRETS_LINE >> 20} MiB"
        raise EngineError("invalid", f"expected a line of JSON with {limits}, whose ids have letters, digits and _.-")
    pending = [rest] if rest else []

    async def read_rest() -> bytes:
        return pending.pop() if pending else await read()

    return secrets, read_rest
