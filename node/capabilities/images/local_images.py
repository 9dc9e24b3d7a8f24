"""Builds, receives and replicates local images, which hosts get from each other instead of from a registry.

A host that lacks an image queries the environment's other hosts and loads it from one of them. Needed and new images
are *protected* against loss: each host keeps a backup outside Docker, and a host with the only copy asks another host
to fetch a second one. None of this is in the Raft log.
"""

import logging
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, field
from functools import partial
from weakref import WeakValueDictionary

import trio

from node.capabilities.images.build_secrets import split_secrets
from node.capabilities.images.builds import open_login
from node.capabilities.images.plan import (
    find_image_users,
    find_lost_images,
    find_unpullable_builds,
    other_hosts,
    pick_protected,
    pick_sources,
    pick_spares,
)
from node.model import Host, ImageBuild, State, host_of_node
from node.model.images import image_name_error
from node.model.local_images import COPY, HostImages, LocalImage, Origin, is_local, local_reference
from node.parts import Part
from node.peers.rpc import TEXT, PeerCaller, PeerClient, Rpc, msgpack_codec
from node.peers.stream_ends import StreamClosed, StreamEnd
from node.peers.stream_messages import (
    AddImage,
    Ended,
    ExecOutput,
    FetchImage,
    ImageRequest,
    Input,
    InputEnd,
    RemoveImage,
    SendImage,
    StreamRequest,
)
from node.peers.streams import StreamFailed
from node.plan.host.image_archives import Untagger
from node.plan.host.logins import find_login
from node.ports import BOTH, OUT, EngineError, ImageStore, Login, ReadBytes
from node.replica_ports import HasState
from node.runtime.error_groups import first_error
from node.runtime.slices import in_slices
from node.runtime.wakeup import Wakeup
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind

REPLICATION_INTERVAL = 60.0
"""Seconds between two passes that make backups and second copies of images."""
NEW_IMAGE_GRACE = 300.0
"""Seconds for which a new image is protected although unused, since the state refers to it only later."""
RETRY_INTERVAL = 900.0
"""Seconds until the next pass after another host has failed to fetch a second copy of an image.

This is longer than REPLICATION_INTERVAL, since each attempt may send a whole image. A new image ends the wait early.
"""
MAX_ALARMS = 3
"""Maximum number of alarms about images; a host's alarms are limited, and other components need room too."""
REPLY_TIMEOUT = 10.0
"""Seconds to wait for another host's list of images."""
IDLE_TIMEOUT = 900.0
"""Seconds without data after which a transfer is given up; Docker packs a large image for minutes."""
MAX_IMAGES = 1000
"""Most images that a host lists; older ones are left out."""
MAX_AT_ONCE = 8
"""Limit of concurrent builds and pushes on one host."""
MAX_OUTPUT_BYTES = 64 * 1024
"""Each chunk of build output is cut to this size before it is sent to the client."""

log = logging.getLogger("corral.images")


LIST_IMAGES = Rpc(Kind.IMAGES, TEXT, msgpack_codec(HostImages), timeout=REPLY_TIMEOUT, errors=(EngineError,))
"""The RPC that returns a host's local image with a given id or tag, or all of them for an empty string.

Hosts of other environments may only send the empty string.
"""


@dataclass(slots=True, eq=False)
class LocalImages:
    """Manages this host's local images and transfers them to and from other hosts."""

    me: NodeId
    replica: HasState
    store: ImageStore
    link: PeerClient
    open_stream: Callable[[int, StreamRequest], AbstractAsyncContextManager[StreamEnd]]
    """Opens a stream to the host with the given id."""
    now_ms: Callable[[], int]
    find_manual_builds: Callable[[str], Awaitable[Mapping[int, HostImages]]]
    """Given a tag, returns the images that `docker build` or `docker load` has put under it, by host id."""
    seal_private: bytes = b""
    """This host's private key, needed to decrypt registry passwords for builds."""
    _wakeup: Wakeup = field(default_factory=Wakeup)
    _stored_at: dict[str, float] = field(default_factory=dict)
    """When each new image arrived, by reference. It counts as needed for NEW_IMAGE_GRACE seconds."""
    _must_retry: bool = False
    _has_failed: bool = False
    _alarms: tuple[str, ...] = ()
    _adding: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(MAX_AT_ONCE))
    _fetching: WeakValueDictionary[str, trio.Lock] = field(default_factory=WeakValueDictionary)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "local images", self.run, handlers=LIST_IMAGES.serve(self._handle_list), alarms=lambda: self._alarms
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Protect the images that cannot be pulled again, until cancelled."""
        task_status.started()
        unpullable: set[str] = set()
        while True:
            await self._wakeup.wait(at_most=RETRY_INTERVAL if self._has_failed else REPLICATION_INTERVAL)
            with suppress(EngineError):
                state, host, before = self.replica.state, self._host(), unpullable
                unpullable = await in_slices(find_unpullable_builds(state, host.environment_id))
                if (self._must_retry or self._stored_at or unpullable or before) and not state.cluster.is_paused:
                    self._must_retry = self._has_failed = False
                    await self._protect(state, host, unpullable)

    async def _protect(self, state: State, host: Host, unpullable: Collection[str]) -> None:
        """Make backups and second copies.  The environment's first host also reports the images that all have lost."""
        failures = await self._adopt_all(sorted(each for each in unpullable if not is_local(each)))
        own, others = await self.store.find(), other_hosts(state, host)
        is_first = all(host.id < each.id for each in others)
        self._stored_at = {
            name: at for name, at in self._stored_at.items() if trio.current_time() < at + NEW_IMAGE_GRACE
        }
        needed = {*await in_slices(find_image_users(state, host.environment_id)), *self._stored_at}
        failures |= await self.store.back_up(pick_protected((own,), needed))
        alarms = [
            f"{name} has no backup, so `docker system prune` can delete it: {why}" for name, why in failures.items()
        ]
        found = await self.ask(others) if own.images or is_first else {}
        if is_first and len(found) == len(others):
            alarms[:0] = await self._find_lost(state, host, (own, *found.values()))
        self._alarms = tuple(alarms[:MAX_ALARMS])
        self._must_retry |= bool(failures)
        for image, other in pick_spares(state, own, found, needed):
            try:
                await self.request(other, FetchImage(image.reference))
            except EngineError as error:
                self._must_retry = self._has_failed = True
                log.warning("only this host has %s; %s cannot fetch it: %s", image.reference, other.name, error)

    async def _adopt_all(self, image_ids: Sequence[str]) -> dict[str, str]:
        """Adopt the builds that are not local images yet; return the reason of each failure, by reference."""
        listed, failures = {each.reference for each in (await self.store.find()).images}, {}
        for image_id in image_ids:
            if (reference := local_reference(COPY, image_id)) not in listed:
                try:
                    await self._adopt(image_id)
                except EngineError as error:
                    failures[reference] = str(error)
        return failures

    async def _find_lost(self, state: State, host: Host, held: Collection[HostImages]) -> list[str]:
        """Return the alarms about lost builds.  Hosts are asked for each: a build may not be a local image yet."""
        alarms, hosts = [], [host, *other_hosts(state, host)]
        for image_id, alarm in list(find_lost_images(state, host.environment_id, held).items())[:MAX_ALARMS]:
            answers = await self.ask(hosts, image_id)
            if len(answers) == len(hosts) and not any(each.images for each in answers.values()):
                alarms.append(alarm)
        return alarms

    async def _handle_list(self, caller: PeerCaller, name: str) -> HostImages:
        if name and (
            image_name_error(name) or caller.host(self.replica.state).environment_id != self._host().environment_id
        ):
            raise DecodeError("only hosts of the environment may ask, and only for an image")
        found = await self.store.find(name)
        newest = sorted(found.images, key=lambda each: each.origin)[-MAX_IMAGES:]
        return HostImages(found.architecture, tuple(newest))

    async def ask(self, hosts: Collection[Host], name: str = "") -> dict[int, HostImages]:
        """Query `hosts` for their local images; return the replies by host id, omitting hosts that do not answer.

        `name` selects one image by id or tag; empty lists all.
        """
        return await LIST_IMAGES.gather(self.link, (host for host in hosts if host.up), name)

    async def request(self, host: Host, request: FetchImage | RemoveImage) -> None:
        """Ask a host to fetch or remove an image, and wait until it has done so. Raises EngineError."""
        await self._exchange(host, request, _receive)

    async def fetch(self, reference: str) -> str | None:
        """Make an image available on this host, copying it from another host if necessary; return its id.

        `reference` is a local image's reference, or a plain Docker tag or id. Return None if no host has such a plain
        tag or id; other failures raise EngineError. Implements `node.capabilities.images.builds.Fetch`.
        """
        if not is_local(reference):
            return await self._copy(reference)
        lock = self._fetching.setdefault(reference, trio.Lock())
        async with lock:
            host, own = self._host(), await self.store.find()
            found = await self.ask(other_hosts(state := self.replica.state, host))
            here = [(host, each) for each in own.images if each.reference == reference]
            problems = []
            for source, image in pick_sources(state, host, own, found, reference) or here:
                try:
                    await self._obtain(image, source, reference)
                    return image.id
                except EngineError as error:
                    problems.append(f"from {source.name}: {error}")
        raise EngineError("failed", f"{reference} cannot be copied {'; '.join(problems[:3])}")

    async def _copy(self, name: str) -> str | None:
        is_id = ImageBuild(id=name).is_valid
        async with self._fetching.setdefault(name, trio.Lock()):
            with suppress(EngineError):  # Another host may still have it.
                if is_id and await self._adopt(name):
                    return name
            state, host, problem = self.replica.state, self._host(), None
            others = {each.id: each for each in other_hosts(state, host)}
            answers = await (self.ask(others.values(), name) if is_id else self.find_manual_builds(name))
            for key, found in answers.items():
                if key not in others or not found.images:
                    continue
                if found.architecture != (await self.store.find(name)).architecture:
                    continue
                image = LocalImage(name=COPY, id=found.images[0].id, origin=Origin(self.now_ms(), key))
                try:
                    await self._obtain(image, state.hosts[key], image.id)
                    return image.id
                except EngineError as error:
                    problem = f"{name} cannot be copied from {state.hosts[key].name}: {error}"
        if problem is not None:
            raise EngineError("failed", problem)
        return None

    async def _adopt(self, image_id: str) -> bool:
        """Make a build of this host's own Docker a local image, and return whether the host has that build."""
        if not (await self.store.find(image_id)).images:
            return False
        image = LocalImage(name=COPY, id=image_id, origin=Origin(self.now_ms(), self._host().id))
        known = (each for each in (await self.store.find()).images if each.reference == image.reference)
        await self._store_image(next(known, image))
        return True

    async def _obtain(self, image: LocalImage, source: Host, name_there: str) -> None:
        """Keep an image; load it from `source` first, unless this host has it in Docker or in a sound backup."""
        # The source backs up its local images, so this backup can wait instead of slowing the start of containers.
        protect_now = not is_local(name_there)
        # Services that are built from one folder have one image under several names.
        async with self._fetching.setdefault(f"download of {image.id}", trio.Lock()):
            with suppress(EngineError):
                if (await self.store.find(image.id)).images:
                    await self._store_image(image, protect_now=protect_now)
                    return
            await self._download(image, source, name_there)
        await self._store_image(image, protect_now=protect_now)

    async def _download(self, image: LocalImage, source: Host, name_there: str) -> None:
        """Load the layers of an image that this host lacks; if that fails, load the whole archive."""
        try:
            if layers := await self.store.find_layers(image.name):
                request = SendImage(name_there, layers)
                await self._exchange(source, request, partial(self._load_copy, image, is_partial=True))
                return
        except EngineError as error:
            log.info("fetching all layers of %s, since a partial copy has failed: %s", image.reference, error)
        await self._exchange(source, SendImage(name_there), partial(self._load_copy, image))

    async def _store_image(self, image: LocalImage, *, protect_now: bool = True) -> None:
        await self.store.keep(image)
        self._stored_at[image.reference] = trio.current_time()
        if protect_now:
            self._wakeup.set()

    async def _load_copy(self, image: LocalImage, stream: StreamEnd, *, is_partial: bool = False) -> None:
        loaded = await self.store.load(_untagged(partial(_receive, stream)), is_partial=is_partial)
        if not (await self.store.find(image.id)).images:
            raise EngineError("failed", f"it has arrived with the id {loaded[:19]}, so it is another image")

    async def _exchange(
        self, host: Host, request: ImageRequest, use_stream: Callable[[StreamEnd], Awaitable[object]]
    ) -> None:
        problem = None
        try:
            async with self.open_stream(host.id, request) as stream:
                await use_stream(stream)
        except* (EngineError, StreamFailed, StreamClosed) as errors:
            problem = str(first_error(errors)) or "the host broke off"
        if problem is not None:
            raise EngineError("failed", problem)

    async def serve(self, request: ImageRequest, stream: StreamEnd) -> Ended:
        """Handle a streamed request to add, fetch, send or remove an image. Raises EngineError and StreamClosed."""
        if isinstance(request, AddImage):
            await self._add(request, stream)
        elif isinstance(request, FetchImage):
            await self.fetch(request.reference)
        elif isinstance(request, SendImage):
            name = request.reference
            image_id = name if ImageBuild(id=name).is_valid else (await self._find(name)).id
            await self.store.save(image_id, lambda data: stream.send(Input(data)), request.known_layers)
        else:
            await self._remove(await self._find(request.reference))
        return Ended(0)

    async def _find(self, reference: str) -> LocalImage:
        for image in (await self.store.find()).images:
            if image.reference == reference:
                return image
        raise EngineError("not-found", "the host does not have it")

    async def _remove(self, image: LocalImage) -> None:
        users = await in_slices(find_image_users(self.replica.state, self._host().environment_id))
        if names := users.get(image.reference):
            raise EngineError("failed", f"{min(names)} needs it")
        await self.store.remove(image)

    async def _add(self, request: AddImage, stream: StreamEnd) -> None:
        """Build or load an image, and answer with its references; stop when the client is gone."""
        if not self._adding.available_tokens:
            raise EngineError("unavailable", f"the host builds or loads {MAX_AT_ONCE} images already: try again later")
        host, is_sent = self._host(), trio.Event()

        async def read() -> bytes:
            if not (data := await _receive(stream)):
                is_sent.set()
            return data

        async def send_output(data: bytes) -> None:
            await stream.send(ExecOutput(OUT, data[:MAX_OUTPUT_BYTES]))

        async with self._adding, trio.open_nursery() as nursery:
            nursery.start_soon(_raise_when_closed, stream, is_sent)
            if request.build is None:
                image_id = await self.store.load(_untagged(read))
            else:
                secrets, context = await split_secrets(read) if request.build.has_secrets else ({}, read)
                logins = open_logins(self.replica.state, host, self.seal_private)
                image_id = await self.store.build(request.build, logins, context, send_output, secrets)
            nursery.cancel_scope.cancel()
        own, origin = await self.store.find(), Origin(self.now_ms(), host.id, request.maker)
        references = []
        for name in request.names:
            # An unchanged image keeps a reference without an architecture, or its services would be upgraded.
            same = (each.architecture for each in own.images if (each.name, each.id) == (name, image_id))
            image = LocalImage(name=name, id=image_id, origin=origin, architecture=next(same, own.architecture))
            await self._store_image(image, protect_now=name == request.names[-1])
            references.append(image.reference)
        await stream.send(ExecOutput(BOTH, " ".join(references).encode()))

    def _host(self) -> Host:
        if (host := host_of_node(self.replica.state, self.me)) is None:
            raise EngineError("unavailable", "this host is no part of the cluster")
        return host


async def _receive(stream: StreamEnd) -> bytes:
    """Return the next part of an archive, or b"" at its end."""
    with trio.move_on_after(IDLE_TIMEOUT):
        match await stream.receive():
            case Input(data=data) if data:
                return data
            case InputEnd() | Ended(error=""):
                return b""
            case Ended(error=error):
                raise EngineError("failed", error)
        raise StreamClosed
    raise EngineError("failed", f"nothing has arrived for {IDLE_TIMEOUT:g} s")


async def _raise_when_closed(stream: StreamEnd, is_sent: trio.Event) -> None:
    await is_sent.wait()
    while await stream.receive() is not None:
        pass
    raise StreamClosed


def _untagged(read: ReadBytes) -> ReadBytes:
    untagger = Untagger()

    async def read_untagged() -> bytes:
        while data := await read():
            try:
                if passed := untagger.feed(data):
                    return passed
            except ValueError as error:
                raise EngineError("invalid", str(error)) from None
        return b""

    return read_untagged


def open_logins(state: State, host: Host, seal_private: bytes) -> Mapping[str, Login]:
    """Return the decrypted registry logins of the host's environment, by registry address.

    Logins that cannot be decrypted are left out; Docker then reports which pull fails.
    """
    found = {}
    for address in {row.address for row in state.registries.values() if row.environment_id == host.environment_id}:
        sealed = find_login(state, host.environment_id, f"{address}/image", host)
        with suppress(EngineError):
            if sealed is not None and (login := open_login(sealed, seal_private)) is not None:
                found[address] = login
    return found
