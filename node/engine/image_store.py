"""Builds, transfers and backs up local images (those that no registry has) in Docker; implements ImageStore.

A local image has two tags: one with its id, and one with the `Origin` of its build. Builds use the classic builder
only where BuildKit cannot be used. Archives are streamed on the event loop. An image that Docker has lost counts as
present while it has a backup, and is loaded from there when it is needed.
"""

import base64
import json
import logging
import re
import tarfile
import tempfile
import threading
from collections.abc import AsyncGenerator, Collection, Iterator, Mapping
from contextlib import aclosing, closing, suppress
from functools import partial
from pathlib import Path
from typing import IO, Any
from urllib.parse import urlencode

import docker.errors
import trio
from msgspec.structs import replace

from node.engine.build_cache import BuildCacheGuard, clear_build_cache
from node.engine.image_backups import ImageBackups
from node.engine.image_identity import ImageIdentities, export_image, inspect_image
from node.engine.image_layers import PIECE_BYTES, find_chain_ids, find_known_layers, without_lowest_layers
from node.engine.raw import get_raw, post_raw
from node.engine.stored_layers import UNREADABLE, StoredImage, blob_path
from node.engine.streaming import ClientCall
from node.installation.container import on_host
from node.model import ImageBuild
from node.model.images import DOCKER_HUB
from node.model.local_images import (
    COPY,
    NO_BUILDKIT,
    PREFIX,
    BuildOptions,
    HostImages,
    LocalImage,
    Origin,
    Secrets,
    architecture_of,
    is_local,
    local_reference,
)
from node.ports import EngineError, Login, ReadBytes, WriteBytes
lazy from node.engine import buildkit

_ORIGIN = re.compile(rf"{re.escape(PREFIX)}(.+):built-([0-9]{{1,15}})-on-([0-9]{{1,15}})(?:-for-([0-9]{{1,15}}))?")
_LOADED = re.compile(r"Loaded image ID: (sha256:[0-9a-f]{64})")

log = logging.getLogger("corral.engine")


class DockerImages:
    """The local images of one Docker daemon."""

    def __init__(
        self, url: str, call: ClientCall, identities: ImageIdentities, backups_dir: Path, host_root: Path
    ) -> None:
        self._url, self._host_root = url, host_root
        self._call = call
        self._identities = identities
        self._backups = ImageBackups(backups_dir)
        self._spool_dir = backups_dir.parent
        self._cache = BuildCacheGuard(backups_dir.with_name("build-cache-tainted"), lambda: call(clear_build_cache))
        self._has_buildx = False
        self._backups_lock = threading.Lock()
        self._protected: Collection[str] = ()
        """The references of the last call of `back_up`."""

    async def find(self, name: str = "") -> HostImages:
        """Return all local images, or with `name` only the image that has this id or this locally built tag."""

        def find(client: Any) -> HostImages:
            images = self._look_up(client, name) if name else (*self._backups.find(), *self._list(client))
            return HostImages(client.version()["Arch"], tuple({each.reference: each for each in images}.values()))

        found: HostImages = await self._call(find)
        return found

    def _list(self, client: Any) -> Iterator[LocalImage]:
        for row in client.images():
            tags = row.get("RepoTags") or []
            for tag in (each for each in tags if is_local(each) and not _ORIGIN.fullmatch(each)):
                name = tag.removeprefix(PREFIX).rpartition(":")[0]
                # On the containerd store, release 0.4 has named images by the engine's id.
                is_engine_id = tag == local_reference(name, row["Id"])
                image_id = row["Id"] if is_engine_id else self._identities.identify(client, row["Id"])
                if tag == local_reference(name, image_id, kind := architecture_of(tag)):
                    origin = max(_origins(tags, name).values(), default=Origin())
                    yield LocalImage(name=name, id=image_id, size_bytes=row["Size"], origin=origin, architecture=kind)

    def _look_up(self, client: Any, name: str) -> Iterator[LocalImage]:
        if ImageBuild(id=name).is_valid:
            if self._identities.inspect(client, name) or any(each.id == name for each in self._backups.find()):
                yield LocalImage(name=COPY, id=name)
        elif (build := self._identities.find_build(client, name)) and not build.digest:
            yield LocalImage(name=COPY, id=build.id)

    async def clear_tainted_cache(self) -> None:
        await self._cache.clear_if_tainted()

    async def build(
        self, options: BuildOptions, logins: Mapping[str, Login], read: ReadBytes, say: WriteBytes, secrets: Secrets
    ) -> str:
        """Build an image and return its id. `read` supplies the build context, and `say` receives the output."""
        if options.is_confined and not await buildkit.can_confine(self._url):
            raise EngineError("failed", buildkit.CANNOT_CONFINE)
        async with self._cache.admit(say, options) as may_use_cache:
            options = options if may_use_cache else replace(options, no_cache=True)
            if (words := buildkit.build_arguments(options)) and (id_option := await self._find_id_option()):
                engine_id = await buildkit.run_build(
                    self._url,
                    [id_option, *words],
                    client_logins(logins),
                    read,
                    say,
                    secrets=secrets,
                    is_confined=options.is_confined,
                )
                self._has_buildx = id_option == buildkit.BUILDX_ID_OPTION
            elif options.needs_buildkit or options.is_confined:
                raise EngineError("failed", NO_BUILDKIT)
            else:
                engine_id = await self._build_classic(options, logins, read, say)
        return await self._identify(engine_id)

    async def _find_id_option(self) -> str | None:
        """Probe the program `docker`, unless buildx has made the last image: that takes as long as a cached build."""
        had_buildx, self._has_buildx = self._has_buildx, False
        return buildkit.BUILDX_ID_OPTION if had_buildx else await buildkit.find_id_option(self._url)

    async def _build_classic(
        self, options: BuildOptions, logins: Mapping[str, Login], read: ReadBytes, say: WriteBytes
    ) -> str:
        query = {
            "dockerfile": options.dockerfile,
            "remote": options.remote,
            "buildargs": json.dumps(options.args),
            "labels": json.dumps(options.labels),
            "target": options.target,
            "networkmode": options.network,
            "extrahosts": options.extra_hosts,
            "nocache": int(options.no_cache),
            "pull": int(options.pull),
            "forcerm": 1,
        }
        image_id = ""
        path = f"/build?{urlencode(query, doseq=True)}"
        config = base64.urlsafe_b64encode(json.dumps(_registry_config(logins)).encode()).decode()
        async with aclosing(self._post(path, read, {"X-Registry-Config": config})) as messages:
            async for message in messages:
                image_id = (message.get("aux") or {}).get("ID", image_id)
                if "stream" in message:
                    await say(message["stream"].encode(errors="replace"))
                elif "status" in message and not message.get("progressDetail"):
                    await say(f"{message.get('id', '')} {message['status']}\n".lstrip().encode(errors="replace"))
        if not image_id:
            raise EngineError("failed", "the build has ended without an image")
        return image_id

    async def find_layers(self, name: str) -> tuple[str, ...]:
        return tuple(await self._call(lambda client: find_known_layers(client, name)))

    async def save(self, image_id: str, write: WriteBytes, known_layers: Collection[str] = ()) -> None:
        engine_id = await self._find_engine_id(image_id)
        if shared := {*known_layers} & {*await self._call(lambda client: find_chain_ids(client, engine_id))}:
            await self._export_partial(engine_id, write, len(shared))
        else:
            await self._export(engine_id, write)

    async def _export_partial(self, engine_id: str, write: WriteBytes, omitted_layers: int) -> None:
        """Export through a temporary file, since only at an archive's end is it known which bytes are to be sent."""

        def read_store(root: Path) -> bool:
            try:
                stored = StoredImage(root, engine_id)
                stored.write(append, {*stored.layers[:omitted_layers]} - {*stored.layers[omitted_layers:]})
            except UNREADABLE as error:
                log.debug("%s is read with `docker save`: %s", engine_id, error)
                spool.seek(0)
                spool.truncate()
                return False
            return True

        try:
            async with trio.wrap_file(spool := tempfile.TemporaryFile(dir=self._spool_dir)):
                append, root = partial(self._append, spool), await self._call(self._find_root)
                if not await trio.to_thread.run_sync(read_store, root, abandon_on_cancel=True):
                    await self._export(engine_id, lambda data: trio.to_thread.run_sync(append, data))
                pieces = without_lowest_layers(spool, omitted_layers)
                while piece := await trio.to_thread.run_sync(lambda: next(pieces, b"")):
                    await write(piece)
        except OSError as error:
            raise EngineError("failed", f"the archive cannot be stored temporarily: {error}") from None

    def _find_root(self, client: Any) -> Path:
        return on_host(client.info()["DockerRootDir"], self._host_root)

    def _append(self, spool: IO[bytes], data: bytes) -> None:
        self._backups.check_room(len(data))
        spool.write(data)

    async def _export(self, engine_id: str, write: WriteBytes) -> None:
        # Docker answers when it has written the whole archive to its own disk.
        async with get_raw(self._url, f"{await self._version()}/images/{engine_id}/get", {}, patient=True) as answer:
            while data := await answer.receive(PIECE_BYTES):
                await write(data)

    async def load(self, read: ReadBytes, *, is_partial: bool = False) -> str:
        """Load the image archive that `read` supplies, and return the image's id."""
        async with aclosing(self._post("/images/load?quiet=1", read, {})) as messages:
            found = [match[1] async for each in messages if (match := _LOADED.match(each.get("stream", "")))]
        if not found:
            raise EngineError("invalid", "the archive has no image")
        if is_partial:
            await self._call(lambda client: self._identities.check_complete(client, found[0]))
        return await self._identify(found[0])

    async def keep(self, image: LocalImage) -> None:
        """Tag a built or loaded image as a local image. Raises EngineError if it is for another architecture.

        An image for another architecture is also deleted, unless it has a tag.
        """
        engine_id = await self._find_engine_id(image.id)
        await self._call(lambda client: _tag_local_image(client, image, engine_id))

    async def remove(self, image: LocalImage) -> None:
        """Remove Corral's tags and backup of an image. Docker keeps the image if it has other tags."""

        def remove(client: Any) -> None:
            with self._backups_lock:
                _remove(client, image)
                self._backups.delete(image)

        await self._call(remove)

    async def back_up(self, references: Collection[str]) -> Mapping[str, str]:
        """Back up the images in `references`, and delete unneeded backups. Return error messages by reference."""
        failures: Mapping[str, str] = await self._call(lambda client: self._back_up(client, references))
        return failures

    def _back_up(self, client: Any, references: Collection[str]) -> dict[str, str]:
        failures, checked = {}, set[str]()
        with self._backups_lock:
            in_docker = {each.reference: each for each in self._list(client)}
            saved = {each.reference: each for each in self._backups.find()}
            # Delete the last copy of an image only if this run saw it become unneeded: after a start, the state is
            # stale.
            for reference in (saved.keys() - references) & {*in_docker, *self._protected}:
                self._backups.delete(saved[reference])
            self._protected = references
            for reference, image in in_docker.items():
                if reference in references and (reference not in saved or saved[reference].origin != image.origin):
                    try:
                        if not self._backups.share(image, is_checked=image.id in checked):
                            self._write_backup(client, image)
                        checked.add(image.id)
                    except (OSError, EngineError) as error:
                        failures[reference] = str(error)
        return failures

    def _write_backup(self, client: Any, image: LocalImage) -> None:
        """Back up the layers that other backups lack, or else the whole image."""
        engine_id = self._identities.engine_name(client, image.id)
        with suppress(*UNREADABLE), tempfile.TemporaryFile(dir=self._spool_dir) as spool:
            stored = StoredImage(self._find_root(client), engine_id)
            if blobs := {each: blob for each in stored.layers if (blob := self._backups.find_blob(each))}:
                stored.write(partial(self._append, spool), blobs)
                spool.seek(0)
                with tarfile.TarFile(fileobj=spool) as archive:
                    self._backups.write(image, archive, {blob_path(each): blob for each, blob in blobs.items()})
                return
        self._backups.check_room(image.size_bytes)
        with export_image(client, engine_id) as archive:
            self._backups.write(image, archive)

    async def _restore(self, image: LocalImage) -> None:
        pieces = self._backups.read(image)
        try:
            with closing(pieces):
                await self.load(lambda: trio.to_thread.run_sync(lambda: next(pieces, b"")))
        except OSError as error:
            raise EngineError("failed", f"the backup of {image.reference} cannot be read: {error}") from None
        await self._call(lambda client: _tag_local_image(client, image, self._identities.engine_name(client, image.id)))

    async def _identify(self, engine_id: str) -> str:
        return str(await self._call(lambda client: self._identities.identify(client, engine_id)))

    async def _find_engine_id(self, image_id: str) -> str:
        """Return the engine's id of an image, which is first restored from its backup if Docker has lost it."""
        if await self._call(lambda client: self._identities.inspect(client, image_id)) is None:
            for image in await self._call(lambda client: self._backups.find()):
                if image.id == image_id:
                    await self._restore(image)
        return str(await self._call(lambda client: self._identities.engine_name(client, image_id)))

    async def _version(self) -> str:
        return f"/v{await self._call(lambda client: client.api_version)}"

    async def _post(self, path: str, read: ReadBytes, headers: Mapping[str, str]) -> AsyncGenerator[dict[str, Any]]:
        async with aclosing(post_raw(self._url, await self._version() + path, headers, read)) as lines:
            async for line in lines:
                try:
                    message = json.loads(line)
                except ValueError:
                    raise EngineError("failed", f"Docker's answer is no JSON: {line[:100]!r}") from None
                if error := message.get("errorDetail", {}).get("message") or message.get("error"):
                    raise EngineError("failed", str(error)[:2000])
                yield message


def _registry_config(logins: Mapping[str, Login]) -> dict[str, dict[str, str]]:
    return {
        "https://index.docker.io/v1/" if address == DOCKER_HUB else address: {
            "username": login.username,
            "password": login.password,
        }
        for address, login in logins.items()
    }


def client_logins(logins: Mapping[str, Login]) -> dict[str, dict[str, str]]:
    """Convert `logins`, given by registry address, to the `auths` object of the Docker CLI's config.json."""
    return {key: {"auth": _basic(**each)} for key, each in _registry_config(logins).items()}


def _basic(username: str, password: str) -> str:
    return base64.b64encode(f"{username}:{password}".encode()).decode()


def _origins(tags: list[str], name: str) -> dict[str, Origin]:
    matches = filter(None, map(_ORIGIN.fullmatch, tags))
    return {each[0]: Origin(int(each[2]), int(each[3]), int(each[4] or 0)) for each in matches if each[1] == name}


def _tag_local_image(client: Any, image: LocalImage, engine_id: str) -> None:
    found, own = client.inspect_image(engine_id), client.version()["Arch"]
    if not found["Architecture"]:
        raise EngineError("failed", "Docker has only parts of it: pull or build it again, and upgrade its service")
    if found["Architecture"] != own:
        if not found.get("RepoTags"):
            with suppress(docker.errors.APIError):
                client.remove_image(engine_id)
        advice = f"build it with `--platform linux/{own}`"
        raise EngineError("other-platform", f"the image is for {found['Architecture']}, the host is {own}: {advice}")
    origin = f"{PREFIX}{image.name}:built-{image.origin.at}-on-{image.origin.host_id}"
    origin += f"-for-{image.origin.stack_id}" if image.origin.stack_id else ""
    # The reference comes last: the agent takes it as the sign that the image has arrived.
    for tag in (origin, image.reference):
        client.tag(engine_id, *tag.rsplit(":", 1))
    for tag, earlier in _origins(found.get("RepoTags") or [], image.name).items():
        if earlier < image.origin:
            client.remove_image(tag)


def _remove(client: Any, image: LocalImage) -> None:
    """Remove Corral's tags.  Docker deletes an image with its last tag, so one with a foreign tag stays."""
    if (found := inspect_image(client, image.reference)) is None:
        return
    tags = (*_origins(found["RepoTags"], image.name), image.reference)
    is_used = any(each["ImageID"] == found["Id"] for each in client.containers(all=True))
    if is_used and (image.name != COPY or set(tags) == set(found["RepoTags"])):
        raise EngineError("failed", "a container has it")
    for tag in tags:
        client.remove_image(tag)
