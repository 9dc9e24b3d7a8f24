"""Seals the private texts of existing rows with the newest key, after an upgrade or a demotion. Runs on the leader."""

import logging
from dataclasses import dataclass, field

import trio

from node.commands import EndResealing, ResealTexts
from node.consensus.driver import Consensus
from node.consensus.ports import CipherOf
from node.model import Change, RefusedError, State
from node.parts import Part
from node.plan.barrier import are_changes_paused
from node.replica_ports import Unavailable
from node.runtime.slices import in_slices
from node.runtime.wakeup import Wakeup
from node.state.tables.resealing import digest_of
from node.state.texts.cipher import TextCipher, key_number, needs_sealing
from node.state.texts.places import TEXT_TABLES, owner_of, private_texts
from node.steps import Steps
from protocol.ids import NodeId

MAX_ROWS = 200
MAX_CHARS = 128 * 1024
"""The size of one command's sealed texts, unless it has only one."""
RETRY = 1.0
IDLE = 60.0
CATCH_UP_TIMEOUT = 30.0
"""Seconds to wait for living hosts to get the log, before it is dropped."""

log = logging.getLogger("corral.keys")


def resealing_steps(stored: State, cipher: TextCipher) -> Steps[list[ResealTexts]]:
    """Return the commands that seal every private text of `stored` with the newest key; none if all are so."""
    commands: list[ResealTexts] = []
    rows: dict[Change, None] = {}
    texts: dict[bytes, str] = {}
    chars = 0
    for table in TEXT_TABLES:
        for row in getattr(stored, table).values():
            owner, change = owner_of(row), Change(table, row.id)
            for text in (each for each in private_texts(row) if needs_sealing(each)):
                if key_number(text) == cipher.newest:
                    continue
                digest = digest_of(owner, text)
                sealed = texts.get(digest) or cipher.seal(owner, cipher.open(owner, text))
                is_too_long = digest not in texts and chars + len(sealed) > MAX_CHARS
                if rows and (is_too_long or (change not in rows and len(rows) == MAX_ROWS)):
                    commands.append(ResealTexts(rows=tuple(rows), texts=texts))
                    rows, texts, chars = {}, {}, 0
                chars += 0 if digest in texts else len(sealed)
                rows[change], texts[digest] = None, sealed
                yield
            yield
    return [*commands, ResealTexts(rows=tuple(rows), texts=texts)] if rows else commands


@dataclass(slots=True, eq=False)
class TextResealer:
    """Reseals while `Cluster.resealing` asks for it. A new leader begins anew, and skips what is done."""

    consensus: Consensus
    cipher_of: CipherOf
    wakeup: Wakeup = field(default_factory=Wakeup)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("resealing", self.run, wakes_on=("cluster", "group"), wake=self.wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Reseal whenever that is due, until cancelled."""
        task_status.started()
        while True:
            state = self.consensus.state
            if state.cluster.resealing and self.consensus.leads_currently and not are_changes_paused(state):
                try:
                    await self._reseal(state)
                except (RefusedError, Unavailable) as error:
                    log.debug("sealing the variables has to wait: %s", error)
            await self.wakeup.wait(at_most=RETRY if self.consensus.state.cluster.resealing else IDLE)

    async def _reseal(self, state: State) -> None:
        if (cipher := self.cipher_of(state)) is None or cipher.workers_of is not None:
            return
        rotation = state.cluster.key_rotation
        # After the empty command, all that was sealed with an older key is applied. Later rows may still copy such
        # texts, as a new container does from its service; so only a pass that finds nothing is the last.
        commands = [ResealTexts()]
        while commands:
            for command in commands:
                await self.consensus.submit(command)
            if self.cipher_of(stored := self.consensus.stored_state) is not cipher:
                return
            commands = await in_slices(resealing_steps(stored, cipher))
        await self._wait_for_followers()
        await self.consensus.submit(EndResealing(rotation=0 if rotation is None else rotation.number))
        log.info("all variables and compose files are sealed with key %d", cipher.newest)

    async def _wait_for_followers(self) -> None:
        """A host that got a snapshot in place of an upgrade's barrier would keep no copy of its old state."""
        index = self.consensus.applied_index
        with trio.move_on_after(CATCH_UP_TIMEOUT):
            while any(self._is_alive(node) for node, each in self.consensus.followers().items() if each.match < index):
                await trio.sleep(RETRY / 10)

    def _is_alive(self, node: NodeId) -> bool:
        return (member := self.consensus.members.get(node)) is not None and member.status == "alive"
