"""Local images: those that were built on a host or pushed to one, and that no registry has.

Such an image is called `corral.internal/NAME:ID-ARCHITECTURE`, with the first digits of its id.  So its name says that
it is never pulled and where it can run, and a new build has a new name.  The state knows nothing else of it: each host
says what its Docker has.
"""

import re
from collections.abc import Mapping

import msgspec

from node.model.casing import lowercase

PREFIX = "corral.internal/"
UNBUILT = "unbuilt"
"""The placeholder for the id in the reference of an image that is not built yet."""
COPY = "copies/by-id"
"""The NAME given to an image that was built or loaded directly with a host's Docker, once a service uses it.

Copies on other hosts do not get the original's tag, which would go stale there when the original is rebuilt.
"""
NO_BUILDKIT = "the Dockerfile needs BuildKit, for which the host needs the program `docker` with its plugin buildx"
MAX_KNOWN_LAYERS = 1000
"""Maximum number of layers that a host lists as present when it asks for an image."""
MAX_NAME = 200
MAX_ALIASES = 16
MAX_BUILD_SECRETS = 64
MAX_SECRETS_LINE = 2 * 1024 * 1024
"""Most bytes of the line with a build's secrets, which are in base64."""
BUILD_SECRET_ID = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}")
"""The id of a build's secret. With a comma, it could add options such as a path on the host to `--secret`."""
NAME = re.compile(r"[a-z0-9]+(?:(?:[._/]|__|-+)[a-z0-9]+)*")
_ARCHITECTURE = re.compile(r":[0-9a-f]{12}-([a-z0-9]{1,16})\Z")

type Secrets = Mapping[str, bytes]
"""The values of a build's secrets, by id."""


class BuildOptions(
    msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True, rename="camel"
):
    """How to build an image."""

    dockerfile: str = "Dockerfile"
    remote: str = ""
    """The URL of the context; without one the client sends it."""
    args: dict[str, str] = {}
    labels: dict[str, str] = {}
    target: str = ""
    network: str = ""
    extra_hosts: tuple[str, ...] = ()
    no_cache: bool = False
    pull: bool = False
    aliases: tuple[str, ...] = ()
    """Further names of the image, for services that are built from the same inputs."""
    needs_buildkit: bool = False
    """Whether to fail rather than use the classic builder."""
    has_secrets: bool = False
    """Whether the client sends a line of JSON before the context, with the base64 value of each secret by its id.

    The values are not among these options, which travel in a URL.
    """
    is_confined: bool = False
    """Whether the requester lacks host privileges. Only the API sets this.

    Docker then fetches no URLs for the build, and builds that are not confined never use what it leaves in the cache.
    """
    stack_id: int | None = None
    """The only stack that the confined requester may change, if any. No other scope uses this build's cache."""


class Origin(msgspec.Struct, frozen=True, order=True, array_like=True):
    """When (in epoch milliseconds) and on which host an image was last built or pushed. Copies keep this origin."""

    at: int = 0
    host_id: int = 0
    stack_id: int = 0
    """The stack whose key made the image, which `compose up` then takes for no other stack; 0 for other makers."""


class LocalImage(msgspec.Struct, frozen=True, kw_only=True):
    """A local image as one host has it."""

    name: str
    """Without prefix and id."""
    id: str
    size_bytes: int = 0
    origin: Origin = Origin()
    architecture: str = ""
    """As Docker names it; empty for a COPY, and for an image that Corral 0.5 or earlier has named."""

    @property
    def reference(self) -> str:
        """The image reference that launch configs use."""
        return local_reference(self.name, self.id, self.architecture)


class HostImages(msgspec.Struct, frozen=True):
    """The local images of a host, which are all for its architecture."""

    architecture: str
    images: tuple[LocalImage, ...]


def is_local(image: str) -> bool:
    """Whether an image comes from hosts, and never from a registry."""
    return lowercase(image).startswith(PREFIX)


def is_mutable_tag(image: str) -> bool:
    """Whether an image name can stand for another build later: it has neither a digest nor the id of a local image."""
    return "@" not in image and not is_local(image)


def is_image_name(name: str) -> bool:
    """Whether a local image can have this name."""
    return len(name) <= MAX_NAME and NAME.fullmatch(name) is not None


def local_reference(name: str, image_id: str = UNBUILT, architecture: str = "") -> str:
    """Return the image reference for a local image with this name and id."""
    return f"{PREFIX}{name}:{image_id.removeprefix('sha256:')[:12]}{architecture and '-'}{architecture}"


def architecture_of(image: str) -> str:
    """Return the CPU architecture of a local image; empty for other images, and if its reference does not tell."""
    return found[1] if is_local(image) and (found := _ARCHITECTURE.search(image)) else ""
