"""The scene of the way in: hosts join through the real conversation, renew certificates, hand the CA's key on, and go.

Around them tokens end, months pass, clocks are apart, daemons and connections fail, and others try to get in or to
listen: with wrong tokens, forged requests, certificates of another cluster, and old ones.
"""

import shutil
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from hashlib import sha256
from itertools import permutations, product
from math import inf
from random import Random

import trio

from node.commands import (
    AnyCommand,
    CreateAccount,
    CreateEnvironment,
    CreateToken,
    RemoveHost,
    SealCaKey,
    SetEnvironmentState,
    SetTokenState,
    UpdateAccount,
    decode_proposal,
)
from node.config import Folders
from node.membership.admission import seal_ca_key
from node.membership.bootstrap import ClusterSettings, bootstrap_cluster
from node.model import DEFAULT_ENVIRONMENT_ID, HostFacts, RefusedError, State, host_of_node
from node.peers.rpc import LinkDownError, RequestFailedError
from node.plan.authorization import authorize_command
from node.plan.tokens import TokenCreator, new_token_uuid
from node.replica_ports import Unavailable
from node.state.apply import apply_proposals
from node.store.identity import DataFolder
from node.store.log import LogStore
from protocol.errors import AuthenticityError
from protocol.messages import Kind, decode_index
from protocol.pki import ca_digest, certificate_from_pem, certificate_to_der, environment_of
from protocol.raft.messages import EntryKind, make_config
from protocol.seal import NONCE_BYTES, Keyring, open_datagram, seal_datagram
from protocol.tokens import new_join_token, parse_token, token_secret_hash
from tests.sim.cluster import run_seeded
from tests.sim.entry_api import ApiUsers
from tests.sim.entry_authority import CaStory
from tests.sim.entry_check import EntryChecker
from tests.sim.entry_council import Council
from tests.sim.entry_hosts import Host, Impostor, World
from tests.sim.entry_people import Newcomers
from tests.sim.entry_wires import Wires
from tests.sim.sim_disk import in_memory_folder

STEPS = 60
START = 1_460_440_800.0
DAY = 86_400.0
SETTLE_WITHIN = 60.0
ANN = 8
"""The number of an administrator's account."""
NOTICED = 1.0
"""Seconds after which every host knows that another was removed."""


class EntryStory:
    """One life of a cluster's door from one seed."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self.seed, self.rng = seed, Random(f"{seed} entry")
        self.check = EntryChecker(seed)
        self.hosts: list[Host] = []
        self.lived = 0.0
        self._show, self._trace = show, sha256()
        self._jumped = 0.0
        self._removed_at: dict[str, float] = {}
        self._turn = 0
        """Steps done on the way to another gossip key."""
        self._whispered: dict[bytes, tuple[bytes, bytes]] = {}
        """Datagram → the key that it is sealed with, and what it says."""
        self._folder = in_memory_folder()

    @property
    def trace(self) -> str:
        return self._trace.hexdigest()

    def run(self) -> None:
        try:
            run_seeded(self.seed, self._live)
        finally:
            shutil.rmtree(self._folder, ignore_errors=True)

    def wall(self) -> float:
        return START + self._jumped + trio.current_time()

    def note(self, *what: object) -> None:
        self._show(f"{trio.current_time():8.3f} {' '.join(map(str, what))}")
        self._trace.update(f"{trio.current_time():.6f} {what}\n".encode())

    def tell(self, what: str) -> None:
        """Say what differs between two lives of a seed: keys and certificates do."""
        self._show(f"         {what}")

    async def _live(self) -> None:
        start = trio.current_time()
        async with trio.open_nursery() as nursery:
            self.nursery = nursery
            await self._found()
            acts = self._acts()
            for _ in range(STEPS):
                await trio.sleep(self.rng.choice([0.01, 0.1, 1.0]))
                await self.rng.choices(list(acts), list(acts.values()))[0]()
                self.check.look()
            await self._settle()
            self.check.look()
            await CaStory(self).live()
            self.check.look()
            self.lived = trio.current_time() - start
            nursery.cancel_scope.cancel()

    def _acts(self) -> dict[Callable[[], Awaitable[None]], float]:
        """What may happen next, with its weight."""
        others, users = self.newcomers, self.users
        return {
            others.join: 6,
            self._make_token: 2,
            self._end_token: 1.5,
            self._close_environment: 1,
            self._demote: 1,
            self._remove: 0.7,
            self._switch: 3,
            self._lead: 1,
            self._seal_late: 1,
            self._spoil: 1,
            self._cut: 2,
            self._mend: 2,
            self._break: 1,
            self._pass_time: 2,
            self._rotate: 2,
            self._talk: 8,
            self._whisper: 8,
            others.forge: 1,
            others.babble: 1,
            others.inquire: 2,
            users.certify: 2,
            users.log_in: 2,
            self._pretend: 1,
        }

    # The cluster.

    async def _found(self) -> None:
        folder = DataFolder(self._folder / "h1")
        folder.path.mkdir()
        founding = ClusterSettings(
            name="h1",
            address="192.0.2.1",
            api_port=8080,
            peer_port=8090,
            overlay_port=51820,
            overlay_network="10.42.0.0/16",
            overlay_mode=self.rng.choice(["wireguard", "wireguard", "vxlan"]),
            overlay_subnet_bits=24,
            open_access=False,
            labels={},
            facts=HostFacts(),
        )
        founded = bootstrap_cluster(folder, founding, self.wall(), self.rng)
        identity, state = founded.identity, read_state(folder)
        self.ca = certificate_from_pem(identity.ca_pem.encode())
        self.check.keep_identity(identity)
        self.check.keep_token(parse_token(founded.join_token), self.wall() + DAY)
        self.check.keep_ca(self.ca, identity, state)
        council = Council(
            self.rng, self.check, self.wall, identity.node, make_config([identity.node]), [(trio.current_time(), state)]
        )
        self.world = World(self.rng, Wires(self.rng, self.check), council, self.wall, Keyring(identity.gossip_key))
        self.newcomers, self.users = Newcomers(self), ApiUsers(self)
        self.impostor = Impostor(self.world, self.nursery)
        self.world.wires.doors[self.impostor.name] = self.impostor
        await self.welcome("h1", 0.0)
        await self.ask_for(CreateEnvironment(uuid="e", name="test"))
        await self.ask_for(CreateAccount(uuid="a", kind="admin", name="ann"))
        for _ in range(2):
            await self.newcomers.join_well()

    async def welcome(self, name: str, skew: float) -> None:
        """Start the daemon of a host that has joined."""
        host = Host(self.world, self._folder / name, skew)
        self.check.keep_identity(host.identity)
        self.hosts.append(host)
        await self._start(host)

    async def _start(self, host: Host) -> None:
        await self.nursery.start(host.run)
        if self.is_member(host):
            host.ring = self.world.ring

    def folder_of(self, name: str) -> Folders:
        path = self._folder / name
        path.mkdir(exist_ok=True)
        return Folders(path, path)

    def is_member(self, host: Host) -> bool:
        return host_of_node(self.world.council.state, host.node) is not None

    def up(self) -> list[Host]:
        return [host for host in self.hosts if host.is_up]

    async def ask_for(self, command: AnyCommand) -> bool:
        """Have a person change something through some host."""
        for host in self.rng.sample(self.up(), len(self.up())):
            try:
                await host.seat.submit(command)
            except RefusedError, Unavailable:
                continue
            return True
        return False

    # People.

    async def _make_token(self) -> None:
        await self.make_token(self.rng.choice([0.0001, 1.0, 30.0, 3650.0]), self.rng.choice([None, 1]))

    async def make_token(self, days: float, uses: int | None = None, *, is_sure: bool = False) -> None:
        """With `is_sure` it rests on neither the environment nor the account that may have ended."""
        environment = self.rng.choice([DEFAULT_ENVIRONMENT_ID, DEFAULT_ENVIRONMENT_ID, 7])
        maker = self.rng.choice([TokenCreator(), TokenCreator("account", ANN)])
        if is_sure:
            environment, maker = DEFAULT_ENVIRONMENT_ID, TokenCreator()
        token = new_join_token(f"1a{environment}", ca_digest(self.ca), self.rng)
        ends = self.wall() + days * DAY
        self.check.keep_token(token, ends, maker, uses)
        await self.ask_for(
            CreateToken(
                uuid=new_token_uuid(maker, self.rng),
                environment_id=environment,
                token_id=token.token_id,
                secret_hash=token_secret_hash(token.secret),
                expires=round(ends * 1000),
                uses_left=uses,
            )
        )

    async def _end_token(self) -> None:
        rows = list(self.world.council.state.tokens.values())
        if not rows:
            return
        row = self.rng.choice(rows)
        if await self.ask_for(SetTokenState(id=row.id, state=self.rng.choice(["inactive", "removed"]))):
            issued = self.check.tokens[row.token_id]
            issued.until = min(issued.until, self.wall())
            self.note("token ends")

    async def _close_environment(self) -> None:
        """Deactivate an environment, or activate it again: its tokens rest for as long, and its hosts vote no more."""
        number = self.rng.choice([DEFAULT_ENVIRONMENT_ID, 7])
        is_closed = f"1a{number}" in self.check.ended
        if await self.ask_for(SetEnvironmentState(id=number, state="active" if is_closed else "inactive")):
            self._end(f"1a{number}", is_over=not is_closed)

    async def _demote(self) -> None:
        """An administrator loses her rights, or gets them back."""
        maker = TokenCreator("account", ANN)
        is_user = maker in self.check.ended
        if await self.ask_for(UpdateAccount(id=ANN, kind="admin" if is_user else "user")):
            self._end(maker, is_over=not is_user)

    def _end(self, what: object, *, is_over: bool) -> None:
        self.check.ended.pop(what, None)
        if is_over:
            self.check.ended[what] = self.wall()
        self.note(what, "ends" if is_over else "goes on")

    async def _remove(self) -> None:
        members = [host for host in self.hosts if self.is_member(host)]
        host = self.rng.choice(members)
        row = host_of_node(self.world.council.state, host.node)
        if len(members) > 1 and row is not None and await self.ask_for(RemoveHost(id=row.id)):
            self._removed_at[host.node] = trio.current_time()
            self.note("removed", host.identity.name)

    # What goes wrong.

    async def _seal_late(self) -> None:
        """Who holds the CA's key gives a copy to a host that it saw some time ago."""
        council = self.world.council
        holders = [host for host in self.up() if host.node in council.state.sealed_ca_keys]
        if holders:
            holder, row = self.rng.choice(holders), self.rng.choice(list(council.states[0][1].hosts.values()))
            sealed = seal_ca_key(holder.admission._ca_key_pem(council.state), row.seal_key, holder.admission.rng)
            with suppress(RefusedError, Unavailable):
                await holder.seat.submit(SealCaKey(node=row.node, sealed=sealed))

    async def _spoil(self) -> None:
        """A host would like to put something else in place of another's copy of the CA's key."""
        state = self.world.council.state
        one, other = self.rng.choice(self.hosts).node, self.rng.choice(list(state.sealed_ca_keys))
        why = authorize_command(SealCaKey(node=other, sealed=b"nothing"), one, state)
        self.check.require(why is not None, "a copy of the CA's key can be spoilt")

    async def _switch(self) -> None:
        off = [host for host in self.hosts if not host.is_up]
        host = self.rng.choice(off if off and self.rng.random() < 0.6 else self.hosts)
        self.note("switches", host.identity.name, "off" if host.is_up else "on")
        if host.is_up:
            host.switch_off()
        else:
            await self._start(host)

    async def _lead(self) -> None:
        self.world.council.elect()

    async def _cut(self) -> None:
        if len(self.hosts) > 1:
            ends = frozenset(host.identity.address for host in self.rng.sample(self.hosts, 2))
            self.world.wires.cuts.add(ends)
            self.world.wires.break_some(lambda others: others == ends)

    async def _mend(self) -> None:
        self.world.wires.cuts.clear()

    async def _break(self) -> None:
        address = self.rng.choice(self.hosts).identity.address
        self.world.wires.break_some(lambda ends: address in ends)

    async def _pass_time(self) -> None:
        """Weeks or months go by, in which every daemon that runs does its duties."""
        for _ in range(self.rng.choice([1, 1, 5])):
            self._jumped += self.rng.uniform(1, 25) * DAY
            self.note("weeks pass")
            await self._renew()

    async def _renew(self) -> None:
        """Have all do their duty; where nothing is in the way, nobody's certificate is near its end afterwards."""
        council, able = self.world.council, [host for host in self.up() if self.is_member(host) and not host.is_expired]
        leader = next((host for host in able if host.node == council.leader), None)
        can_sign = leader is not None and leader.node in council.state.sealed_ca_keys and not self.world.wires.cuts
        async with trio.open_nursery() as nursery:
            for host in self.up():
                nursery.start_soon(host.renew)
        for host in able if can_sign and leader is not None and leader.node == council.leader else ():
            left = host.certificate.not_valid_after_utc.timestamp() - host.now()
            self.check.require(left > 29 * DAY, f"{host.identity.name} does not renew its certificate")

    async def _rotate(self) -> None:
        """Go a step on the way to another gossip key: all get it, all seal with it, the old one is dropped."""
        ring = self.world.ring
        self._turn = (self._turn + 1) % 3
        match self._turn:
            case 1:
                ring = Keyring(ring.primary, (self.rng.randbytes(32),))
            case 2:
                ring = Keyring(ring.others[0], (ring.primary,))
            case _:
                ring = Keyring(ring.primary)
        self.check.keep_ring(ring)
        self.world.ring = ring
        for host in self.up():
            if self.is_member(host):
                host.ring = ring

    # Who talks to whom.

    async def _talk(self) -> None:
        one, other = (self.rng.choice(self.hosts) for _ in range(2))
        if one is not other and one.is_up and other.is_up:
            self.note(one.identity.name, "asks", other.identity.name, await self._asks(one, other))

    async def _asks(self, one: Host, other: Host) -> bool:
        """Tell whether a host gets an answer from another."""
        asked_at = trio.current_time()
        try:
            decode_index(await one.link.request(other.node, Kind.READ_INDEX, b"", timeout=3.0))
        except LinkDownError, RequestFailedError:
            return False
        is_out = self._removed_at.get(one.node, inf) + NOTICED < asked_at
        self.check.require(not is_out, f"{one.identity.name} was removed and is answered")
        return True

    async def _whisper(self) -> None:
        """Two hosts exchange some gossip."""
        for _ in range(4):
            one, other = (self.rng.choice(self.hosts) for _ in range(2))
            self._hears(other, one)

    def _hears(self, hearer: Host, speaker: Host) -> bool:
        """Have one say something to the other; tell whether that was understood."""
        said = self.rng.randbytes(20)
        sealed = seal_datagram(speaker.ring, said, self.rng.randbytes(NONCE_BYTES))
        self._whispered[sealed] = (speaker.ring.primary, said)
        understood = []
        for datagram in self.world.wires.carry(sealed):
            try:
                understood.append(open_datagram(hearer.ring, datagram))
            except AuthenticityError:
                understood.append(b"")
            key, words = self._whispered.get(datagram, (b"", b""))
            wanted = words if key in hearer.ring.keys else b""
            self.check.require(
                understood[-1] == wanted, f"{hearer.identity.name} opens what it should not, or fails to"
            )
        return said in understood

    async def _pretend(self) -> None:
        """A node of another cluster tries to speak as one of this."""
        for link in list(self.world.wires.links.values()):
            self.check.require(
                self.world.wires.meet(self.impostor.name, link, self.impostor.papers, node=None) is None,
                "a node of another cluster is heard",
            )

    # The end.

    async def _settle(self) -> None:
        """Once nothing goes wrong, members understand each other, others can join, and nobody else is heard."""
        council = self.world.council
        await self._mend_all()
        members = [host for host in self.hosts if self.is_member(host)]
        able = [host for host in members if not host.is_expired]
        for one, other in permutations(able, 2):
            await self._until(partial(self._asks, one, other), f"{one.identity.name} cannot ask {other.identity.name}")
            self.check.require(self._hears(other, one), f"{other.identity.name} does not hear {one.identity.name}")

        async def only_voters_sign() -> bool:
            return set(council.state.sealed_ca_keys) == set(council.config.voters)

        async def active_ones_vote() -> bool:
            hosts = (row for row in council.state.hosts.values() if row.removed is None)
            resting = {row.node for row in hosts if f"1a{row.environment_id}" in self.check.ended}
            voters, learners = set(council.config.voters), set(council.config.learners)
            # The only voter keeps its vote, so that a cluster of two depends on its first host: concepts/cluster.md.
            return len(voters) == 1 or not (resting & voters and learners - resting)

        await self._until(active_ones_vote, "hosts of an inactive environment vote though others could")
        await self._until(only_voters_sign, "others than the voters hold the CA's key")
        for host in able:
            row, where = host_of_node(council.state, host.node), environment_of(certificate_to_der(host.certificate))
            is_there = row is not None and where == f"1a{row.environment_id}"
            self.check.require(is_there, f"the certificate of {host.identity.name} is for {where}")
        await trio.sleep(NOTICED)
        for outcast, other in product([host for host in self.hosts if not self.is_member(host)], able):
            self.check.require(not await self._asks(outcast, other), f"{outcast.identity.name} is answered")
        if f"1a{DEFAULT_ENVIRONMENT_ID}" in self.check.ended:
            await self._until(self._reopen, "the default environment stays inactive")
        if able == members:
            self.check.require(await self.newcomers.join_well(), "nobody can join any more")

    async def _reopen(self) -> bool:
        if await self.ask_for(SetEnvironmentState(id=DEFAULT_ENVIRONMENT_ID, state="active")):
            self._end(f"1a{DEFAULT_ENVIRONMENT_ID}", is_over=False)
            return True
        return False

    async def _mend_all(self) -> None:
        self.world.wires.are_good = True
        await self._mend()
        for host in self.hosts:
            if not host.is_up:
                await self._start(host)
        await self._renew()
        while self._turn:
            await self._rotate()

    async def _until(self, condition: Callable[[], Awaitable[bool]], what: str) -> None:
        """Wait for something that comes to pass within a bound once nothing goes wrong."""
        with trio.move_on_after(SETTLE_WITHIN):
            while not await condition():
                await trio.sleep(1.0)
            return
        self.check.require(False, what)


def read_state(folder: DataFolder) -> State:
    """Return what a new cluster's log makes."""
    store = LogStore(folder.log_file, must_exist=True)
    saved, _ = store.load()
    store.close()
    proposals = [decode_proposal(entry.data) for entry in saved.entries if entry.kind is EntryKind.COMMAND]
    state = apply_proposals(None, proposals).state
    assert state is not None
    return state
