"""Image pinning: the exact build (image id and digest) that a mutable tag resolved to."""

import re

import msgspec

from node.model.images import split_image

_HASH = re.compile(r"sha256:[0-9a-f]{64}")


class ImageBuild(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """One exact build of an image. With both fields empty, it stands for a tag that is not resolved yet."""

    id: str = ""
    """The image id, which differs between platforms.

    For a build without a digest, the id is the same in Docker's classic and containerd image stores.
    """
    digest: str = ""
    """The manifest digest, by which any host can pull the build; empty if it came from no registry."""

    @property
    def text(self) -> str:
        """The digest, or else the id, for display."""
        return self.digest or self.id

    @property
    def short_id(self) -> str:
        """The id as `docker images` shows it."""
        return self.id.removeprefix("sha256:")[:12]

    @property
    def is_valid(self) -> bool:
        """Whether `id`, and `digest` if it is set, have the form `sha256:` and 64 hex digits."""
        return all(_HASH.fullmatch(each) for each in (self.id, self.text))

    def reference(self, image: str) -> str:
        """Return the name by which a host pulls this build of `image`; without a digest there is only the tag."""
        if not self.digest or "@" in image:
            return image
        repository, tag, _ = split_image(image)
        return f"{repository}:{tag}@{self.digest}"


UNRESOLVED = ImageBuild()
