"""The last act of scene `entry`: hosts that slept too long return, and the CA is replaced while things go wrong.

No step of a rotation may lock a member out, and after its end the old key opens no door.
"""

from contextlib import suppress
from functools import partial
from itertools import permutations
from typing import TYPE_CHECKING, cast

import trio
from msgspec.structs import replace

from node.commands import ReadmitHost, RemoveHost, RotateCa, SealCaKey
from node.consensus.driver import Consensus
from node.membership.admission import seal_ca_key
from node.membership.readmission import Rejoiner
from node.model import RefusedError, State, host_of_node
from node.peers.rpc import PeerCaller
from node.replica_ports import Unavailable
from protocol import pki
from protocol.readmission import ReadmitRequest
from tests.sim.entry_hosts import Host, Newcomer
from tests.sim.entry_wires import Papers

if TYPE_CHECKING:
    from tests.sim.entry_scene import EntryStory

STEPS = 15


class CaStory:
    """It begins with a cluster in which nothing is wrong but certificates that have ended."""

    def __init__(self, story: EntryStory) -> None:
        self.story, self.check, self.council, self.rng = story, story.check, story.world.council, story.rng
        self._old_ca, self._old_key = story.ca, story.check.ca_key

    @property
    def members(self) -> list[Host]:
        return [host for host in self.story.hosts if self.story.is_member(host)]

    async def live(self) -> None:
        story = self.story
        await self._remove_unborn()
        await self._bring_back()
        self.check.on_ca_step = self._check_step
        story.world.is_rotating.set()
        if self.rng.random() < 0.3:
            await self._lose_key()
        else:
            await story._until(partial(story.ask_for, RotateCa()), "no rotation of the CA begins")
        acts = (story._switch, story._switch, story._lead, story._cut, story._mend, story._break, self._seal_late)
        for _ in range(STEPS):
            await self.rng.choice(acts)()
            await trio.sleep(self.rng.choice([0.01, 0.3, 3.0, 10.0]))
        await story._mend_all()
        await story._until(self._is_done, "the rotation of the CA does not end")
        await trio.sleep(2.0)
        for one, other in permutations(self.members, 2):
            await story._until(partial(story._asks, one, other), f"{one.identity.name} is locked out by the rotation")
        self._forge()
        self.check.require(await story.newcomers.join_well(), "nobody can join after the rotation of the CA")

    async def _remove_unborn(self) -> None:
        """Remove hosts whose join broke off: a rotation would wait for them."""
        known = {host.node for host in self.story.hosts}
        for row in list(self.council.state.hosts.values()):
            if row.removed is None and row.node not in known:
                await self.story._until(partial(self.story.ask_for, RemoveHost(id=row.id)), "a host cannot be removed")

    async def _bring_back(self) -> None:
        """Voters sign for themselves; the others get in after a yes, and only they."""
        for host in self.members:
            if host.is_expired and host.node in self.council.state.sealed_ca_keys:
                await host.renewal.sign_own()
        for host in [each for each in self.story.hosts if each.is_expired]:
            connect = Newcomer(self.story.world, host.identity.address, host.now, self.rng).connect
            rejoiner = Rejoiner(cast(Consensus, host.seat), host.renewal, connect)
            await rejoiner.ask_members()
            self.check.require(host.is_expired, f"{host.identity.name} is back without a yes")
            if (row := host_of_node(self.council.state, host.node)) is None:
                continue
            await self.story._until(partial(self.story.ask_for, ReadmitHost(id=row.id)), "no host can be readmitted")
            await self._pose_as(host)
            await self.story._until(partial(self._is_back, host, rejoiner), f"{host.identity.name} does not return")

    async def _is_back(self, host: Host, rejoiner: Rejoiner) -> bool:
        await rejoiner.ask_members()
        return not host.is_expired

    async def _pose_as(self, host: Host) -> None:
        """Ask with the old certificate of a host, which anybody may have seen."""
        request = ReadmitRequest(pki.certificate_to_der(host.certificate), pki.new_csr(host.node, pki.new_key()))
        leader = next(each for each in self.story.up() if each.node == self.council.leader)
        answer = await leader.readmission.answer(PeerCaller(None, self.story.impostor.name), request)
        self.check.require(answer.verdict != "granted", "an impostor is readmitted")

    async def _lose_key(self) -> None:
        """As after a recovery on a learner."""
        self.council.states.append((trio.current_time(), replace(self.council.state, sealed_ca_keys={})))
        await trio.lowlevel.checkpoint()

    async def _seal_late(self) -> None:
        """A copy of the old key, made before the rotation, arrives only now."""
        row = host_of_node(self.council.state, self.rng.choice(self.members).node)
        if row is not None and self.council.state.cluster.ca_step:
            with suppress(RefusedError, Unavailable):
                self.council.change(SealCaKey(node=row.node, sealed=seal_ca_key(self._old_key, row.seal_key, self.rng)))

    def _check_step(self, before: State, after: State) -> None:
        """Whatever daemon starts from its disk now accepts the certificates that the others have or get."""
        ca = pki.certificate_from_der(after.cluster.ca)
        if after.cluster.ca != before.cluster.ca:
            holder = next(host for host in self.members if host.node in after.sealed_ca_keys)
            self.story.ca = ca
            self.check.keep_ca(ca, holder.identity, after)
            for issued in self.check.tokens.values():
                issued.until = min(issued.until, self.story.wall())
        has_dropped = after.cluster.ca_rotation is not None and after.cluster.ca_rotation.phase == "drop"
        for saved in (host.saved for host in self.members):
            self.check.require(ca in pki.certificates_from_pem(saved.ca_pem), f"{saved.name} does not trust the new CA")
            is_new = pki.is_issued_by(pki.certificate_from_pem(saved.certificate_pem.encode()), ca)
            self.check.require(is_new or not has_dropped, f"the CA of {saved.name} is dropped")

    async def _is_done(self) -> bool:
        rotation = self.council.state.cluster.ca_rotation
        return rotation is not None and rotation.phase == "done"

    def _forge(self) -> None:
        """Whoever has the old key makes a certificate of a member."""
        key, node, now = pki.new_key(), self.members[0].node, self.story.wall
        csr, ca_key = pki.new_csr(node, key), pki.key_from_pem(self._old_key)
        made = pki.issue(csr, node_id=node, role="host", ca=self._old_ca, ca_key=ca_key, now=pki.utc(now()))
        papers = Papers(lambda: pki.key_to_pem(key) + pki.certificate_to_pem(made), self.members[0].saved.ca_pem, now)
        for host in self.members:
            channel = self.story.world.wires.meet(self.story.impostor.name, host.link, papers, node=None)
            self.check.require(channel is None, f"{host.identity.name} accepts a certificate of the old CA")
