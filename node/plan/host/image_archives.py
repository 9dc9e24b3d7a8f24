"""A streaming filter that strips the tags from a `docker save` archive, so that loading it replaces no image.

Pure. Only the files expected in such an archive pass, each with a new header: Docker sees what was checked here.
"""

import json
import re
import tarfile

BLOCK = tarfile.BLOCKSIZE
MAX_MANIFEST_BYTES = 256 * 1024
_CONTENT = re.compile(r"blobs/sha256/[0-9a-f]{64}|[0-9a-f]{64}(?:\.json|/layer\.tar|/json|/VERSION)|oci-layout")
_LAYER_LINK = re.compile(r"\.\./[0-9a-f]{64}/layer\.tar")
_LONG_SIZE = re.compile(rb"(?m)^[0-9]+ size=([0-9]{1,15})$")
_MANIFESTS = ("manifest.json", "index.json")


class Untagger:
    """Strips the tags from one archive, which is fed in chunks."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._member: tarfile.TarInfo | None = None
        """The tar member whose content is being buffered; None while a header is read."""
        self._left = 0
        """Bytes still to pass on or skip without inspection."""
        self._passes = False
        self._long_size: int | None = None
        self._manifests: set[str] = set()

    def feed(self, data: bytes) -> bytes:
        """Filter the next chunk and return the output; raise ValueError if this is not an archive of one image."""
        parts: list[bytes | memoryview] = []
        rest = memoryview(data)
        while rest:
            if self._left:
                piece, rest = rest[: self._left], rest[self._left :]
                self._left -= len(piece)
                parts += [piece] if self._passes else []
                continue
            lacking = (BLOCK if self._member is None else _padded(self._member.size)) - len(self._buffer)
            self._buffer += rest[:lacking]
            if len(rest) >= lacking:
                whole, self._buffer = bytes(self._buffer), bytearray()
                parts.append(self._begin(whole) if self._member is None else self._rewrite(self._member, whole))
            rest = rest[lacking:]
        return b"".join(parts)

    def _begin(self, header: bytes) -> bytes:
        if not any(header):
            return header
        try:
            member = tarfile.TarInfo.frombuf(header, "utf-8", "replace")
        except tarfile.HeaderError:
            raise ValueError("this is no archive of `docker save`") from None
        member.size, self._long_size = self._long_size or member.size, None
        is_list = member.name in _MANIFESTS or member.type == tarfile.XHDTYPE
        if member.size < 0 or (is_list and not 0 < member.size <= MAX_MANIFEST_BYTES):
            raise ValueError(f"{member.name!a} in the archive has {member.size} bytes")
        if is_list:
            self._member = member
            return b""
        is_content = _CONTENT.fullmatch(member.name) is not None
        self._left, self._passes = _padded(member.size), is_content and member.isreg()
        if is_content and member.issym() and _LAYER_LINK.fullmatch(member.linkname):
            return tar_header(member.name, 0, member.linkname)
        return tar_header(member.name, member.size) if self._passes else b""

    def _rewrite(self, member: tarfile.TarInfo, content: bytes) -> bytes:
        self._member = None
        if member.type == tarfile.XHDTYPE:  # A layer of 8 GiB or more has its size here.
            self._long_size = int(found[1]) if (found := _LONG_SIZE.search(content)) else None
            return b""
        if member.name in self._manifests:
            raise ValueError(f"the archive has {member.name} twice")
        self._manifests.add(member.name)
        try:
            text = json.dumps(_without_tags(member.name, content[: member.size])).encode()
        except ValueError, LookupError, TypeError, RecursionError:
            raise ValueError(f"{member.name} in the archive does not describe exactly one image") from None
        return tar_header(member.name, len(text)) + text.ljust(_padded(len(text)), b"\0")


def _without_tags(name: str, content: bytes) -> object:
    document = json.loads(content)
    if name == "manifest.json":
        (image,) = document
        return [{"Config": image["Config"], "Layers": image["Layers"]}]
    manifests = [{key: each[key] for key in ("mediaType", "digest", "size")} for each in document["manifests"][:1]]
    return {"schemaVersion": 2, "manifests": manifests}


def tar_header(name: str, size: int, link: str = "") -> bytes:
    """Return the header of a file, or of a symbolic link to `link`."""
    member = tarfile.TarInfo(name)
    member.size, member.linkname, member.type = size, link, tarfile.SYMTYPE if link else tarfile.REGTYPE
    return member.tobuf(tarfile.GNU_FORMAT)


def _padded(size: int) -> int:
    return size + -size % BLOCK
