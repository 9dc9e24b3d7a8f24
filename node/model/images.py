"""Checks names of images, finds their registry, and reads registry addresses that users enter.

Pure.  The grammar is that of the engines (distribution/reference): `[registry/]path[:tag][@digest]`.  The part before
the first slash is a registry if it looks like a host; otherwise the image is on Docker Hub.
"""

import re

from node.model.casing import lowercase

DOCKER_HUB = "docker.io"
_HUB_NAMES = frozenset({"docker.io", "index.docker.io", "registry-1.docker.io", "hub.docker.com"})
_HUB_PATHS = frozenset({"", "v1", "v2"})
"""Paths in addresses of Docker Hub: `docker login` calls it `https://index.docker.io/v1/`."""
MAX_ADDRESS = 255
_ADDRESS = re.compile(r"(?:[a-z0-9](?:[a-z0-9._-]*[a-z0-9])?|\[[0-9a-f:.]+\])(?::[0-9]{1,5})?\Z")

MAX_PATH = 255
"""The longest repository path in an image name, in characters."""
_HOST = re.compile(
    r"(?:[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?(?:\.[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?)*|\[[a-fA-F0-9:]+\])"
    r"(?::[0-9]+)?\Z"
)
_PART = re.compile(r"[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*\Z")
_TAG = re.compile(r"[a-zA-Z0-9_][a-zA-Z0-9_.-]{0,127}\Z")
_DIGITS = {"sha256": 64, "sha384": 96, "sha512": 128}
_HEX = re.compile(r"[a-f0-9]+\Z")
_OFFICIAL_DOCKER_IMAGE = re.compile(r"docker:(?:[0-9]+|cli|dind|git|latest|rc|stable)(?:[.-][^:/@]*)?(?:@.*)?\Z")
"""The official image `docker` with one of its tags."""


def image_from_user_input(text: str) -> str:
    """Strip the API's `docker:` prefix from an image name, unless it names the official image `docker`.

    So `docker:nginx` becomes `nginx`, while `docker:dind` is unchanged.
    """
    return text if _OFFICIAL_DOCKER_IMAGE.match(text) else text.removeprefix("docker:")


def image_name_error(image: str) -> str | None:
    """Return why no engine accepts the name of an image, with what to write instead; None for a good name."""
    if re.match(r"https?://", image, re.IGNORECASE):
        return "an image is named without https://, such as quay.io/team/web:1"
    name, at, digest = image.partition("@")
    first, slash, rest = name.partition("/")
    registry, path = (first, rest) if slash and is_registry(first) else ("", name)
    path, colon, tag = path.partition(":")
    if registry and not _HOST.match(registry):
        return f"{registry[:80]!a} is no registry: write HOST or HOST:PORT before the first slash"
    if registry != lowercase(registry) and "." not in registry and ":" not in registry:
        # Older engines refuse it, newer ones look for a host of that name.
        return f"names of images are lower case: {lowercase(registry)[:80]}/{rest[:80]}"
    if path != lowercase(path) and _PART.match(lowercase(path).replace("/", "0")):
        good = f"{registry}/{lowercase(path)}" if registry else lowercase(path)
        return f"names of images are lower case: {good[:80]}{colon}{tag[:80]}"
    if not all(_PART.match(part) for part in path.split("/")):
        return "the name has lower-case letters and digits, with . _ __ or - between them, such as team/web-shop"
    if len(path) > MAX_PATH:
        return f"the name has at most {MAX_PATH} characters"
    if colon and not _TAG.match(tag):
        return "a tag has up to 128 letters, digits, _ . and -, and begins with none of the last two"
    if at and not _is_digest(digest):
        return "a digest is sha256: and 64 hexadecimal digits"
    return None


def _is_digest(text: str) -> bool:
    algorithm, _, digits = text.partition(":")
    return len(digits) == _DIGITS.get(algorithm) and _HEX.match(digits) is not None


def split_image(image: str) -> tuple[str, str, str]:
    """Return the repository as Docker lists it, the tag and the digest; a name that has neither means `latest`.

    The repository is at the same registry as the image: it is pulled with that registry's login.
    """
    name, _, digest = image.partition("@")
    repository, colon, tag = name.rpartition(":")
    if not colon or "/" in tag:
        repository, tag = name, "" if digest else "latest"
    first, slash, path = repository.partition("/")
    if slash and first in ("docker.io", "index.docker.io"):
        owner, slash, _ = path.partition("/")
        repository = f"{DOCKER_HUB}/{path}" if slash and is_registry(owner) else path
    return repository.removeprefix("library/") if repository.count("/") == 1 else repository, tag, digest


def registry_of(image: str) -> str:
    """Return the registry of an image, with one name for Docker Hub."""
    first, slash, _ = image.partition("/")
    if not slash or not is_registry(first):
        return DOCKER_HUB
    return canonical_registry(first)


def is_registry(first: str) -> bool:
    """Whether Docker takes the first part of an image name for a registry."""
    return first == "localhost" or "." in first or ":" in first or first != lowercase(first)


def canonical_registry(address: str) -> str:
    """Return the canonical name of a registry."""
    address = lowercase(address)
    return DOCKER_HUB if address in _HUB_NAMES else address


def read_registry(text: str) -> str:
    """Return the address of a registry that a user entered, or raise ValueError with advice."""
    rest = text.strip()
    if lowercase(rest).startswith("http://"):
        raise ValueError(
            f"write {rest[7:60]!a} without http://; Docker speaks HTTPS with registries, and one that has none must be "
            "among insecure-registries in each host's /etc/docker/daemon.json"
        )
    rest = rest[8:] if lowercase(rest).startswith("https://") else rest
    address, _, path = rest.partition("/")
    address = lowercase(address)
    if len(address) > MAX_ADDRESS or not _ADDRESS.match(address) or path.strip("/") not in _HUB_PATHS:
        raise ValueError(f"expected a registry as HOST or HOST:PORT, such as quay.io, got {text[:80]!a}")
    return canonical_registry(address)
