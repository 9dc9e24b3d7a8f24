"""The scene of an upgrade: hosts of this release and of a later one in one cluster, changed over in any order.

The later release (tests/sim/later.py) has something new of each kind.  Clients write all the time, through hosts of
both.  Watched is what people would see: no change is lost or skipped, all hosts have the same at the same entry, and
what is new works once every host knows it, and not before.
"""

import re
import shutil
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from hashlib import sha256
from itertools import count
from math import inf
from random import Random
from typing import Any, Literal

import trio

from node.commands import Proposal, encode_proposal
from node.consensus.crash_loop import RECORD_BYTES
from node.store.log import LogStore
from protocol.ids import Index, NodeId, Term, new_node_id
from protocol.raft.messages import Entry, EntryKind, encode_config, make_config
from protocol.raft.vocabulary import HardState, SavedState
from tests.sim.cluster import run_seeded
from tests.sim.later import LEVEL, load_later
from tests.sim.nodes import START_MS, admission_of, founding, write_identity
from tests.sim.raft_parts import has_relays
from tests.sim.release_host import Answer, Run, Seat
from tests.sim.release_wires import Wires
from tests.sim.sim_disk import in_memory_folder

Release = Literal["this", "later"]
HEARD = 5.0
"""Seconds after which every host has heard which release another runs."""
PATIENCE = 20.0
"""Seconds within which what must happen has happened."""
NEW_KINDS = (99, 200)
"""Of frames: that of the later release, and one of a release that is later still."""


@dataclass(eq=False)
class Host:
    """A host: its disk outlives each run of a daemon, and each release."""

    seat: Seat
    release: Release = "this"
    since: float = 0.0
    """When it was started with another release than before."""
    run: Run | None = None

    def __str__(self) -> str:
        return self.seat.name


@dataclass(frozen=True, slots=True)
class Stack:
    """What a client was told that there is."""

    id: int
    colour: str | None
    """None if nobody knows: it is being painted, or the answer was lost."""


class ReleasesStory:
    """One upgrade from one seed."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self.seed, self.show = seed, show
        self.rng = Random(f"{seed} releases")
        self.lived = 0.0
        self.raised_at: int | None = None
        """The entry from which on the cluster uses what is new."""
        self._raised_time = inf
        self._trace = sha256()
        self._folder = in_memory_folder()
        self._wires = Wires(Random(self.rng.getrandbits(64)))
        self._hosts: list[Host] = []
        self._seen: dict[int, Mapping[str, Any]] = {}
        """After which entry somebody had which state."""
        self._stacks: dict[str, Stack] = {}
        self._refused: set[str] = set()
        self._names, self._is_writing = count(1), True
        self._may_stop: Run | None = None
        """The run that is sent an entry which it cannot read."""
        self._failure: AssertionError | None = None
        later: type[Run] = load_later("tests.sim.release_host").Run
        self._runs: Mapping[Release, type[Run]] = {"this": Run, "later": later}

    @property
    def trace(self) -> str:
        return self._trace.hexdigest()

    def run(self) -> None:
        try:
            run_seeded(self.seed, self._live)
            if self._failure is not None:
                raise self._failure
        finally:
            shutil.rmtree(self._folder, ignore_errors=True)

    async def _live(self) -> None:
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            self._found(5 if has_relays(self.seed) else self.rng.choice([3, 3, 4]))
            for host in self._hosts:
                self._start(host, "this")
            for _ in range(2):
                nursery.start_soon(self._write)
            await self._change_hosts()
            await self._finish_upgrade()
            await self._bring_back_old_release()
            await self._use_what_is_new()
            self._is_writing = False
            await self._check_all()
            self.lived = trio.current_time()
            nursery.cancel_scope.cancel()

    def _require(self, holds: bool, what: str) -> None:
        if not holds:
            raise AssertionError(what)

    def _note(self, *what: object) -> None:
        line = f"{trio.current_time():8.3f} {' '.join(map(str, what))}"
        self._trace.update(line.encode())
        self.show(line)

    # The hosts.

    def _found(self, size: int) -> None:
        """Give each host the disk of a cluster that they have been together in."""
        nodes = [new_node_id(self.rng) for _ in range(size)]
        seats = [
            Seat(
                f"h{n}",
                node,
                (f"192.0.2.{n}", 8090),
                self._folder / node,
                memoryview(bytearray(RECORD_BYTES)),
                self.seed,
            )
            for n, node in enumerate(nodes, 1)
        ]
        hosts = [write_identity(each.folder, NodeId(each.node), each.name, each.place, self.rng) for each in seats]
        commands = [
            *founding(hosts[0], self.rng, LEVEL - 1),
            *(admission_of(each) for each in hosts[1:]),
        ]
        entries = [Entry(Index(1), Term(1), EntryKind.CONFIG, encode_config(make_config(nodes[:3], nodes[3:])))]
        for index, command in enumerate(commands, 2):
            data = encode_proposal(Proposal(id=f"{index:032x}", at=START_MS, command=command))
            entries.append(Entry(Index(index), Term(1), EntryKind.COMMAND, data))
        for seat in seats:
            store = LogStore.create(seat.folder / "log.db")
            store.write_saved(SavedState(HardState(Term(1), None), None, tuple(entries)))
            store.close()
            self._hosts.append(Host(seat))

    def _start(self, host: Host, release: Release) -> Run:
        self._note("start", host, "with", release, "release")
        if release != host.release:
            host.release, host.since = release, trio.current_time()
        host.run = run = self._runs[release](
            host.seat,
            self._wires,
            Random(self.rng.getrandbits(64)),
            lambda: START_MS + int(trio.current_time() * 1000),
            lambda index, state: self._look(host, index, state),
            [other.seat.place for other in self._hosts if other is not host],
        )
        self._nursery.start_soon(run.live)
        return run

    async def _end(self, host: Host) -> None:
        run, host.run = host.run, None
        if run is not None:
            self._note("end", host)
            self._check_run(host, run)
            await run.end()

    async def _restart(self, host: Host, release: Release) -> None:
        await self._end(host)
        await trio.sleep(self.rng.choice([0.2, 1.0, 5.0]))
        self._start(host, release)

    def _running(self) -> list[tuple[Host, Run]]:
        return [(host, host.run) for host in self._hosts if host.run is not None and not host.run.ended.is_set()]

    def _is_old(self, host: Host, lag: float = 0.0) -> bool:
        return host.release == "this" and trio.current_time() >= host.since + lag

    # What happens to them.

    async def _change_hosts(self) -> None:
        """Upgrade hosts, take them back, restart them; at least one keeps this release."""
        await trio.sleep(self.rng.uniform(1, 4))
        for _ in range(self.rng.randint(3, 9)):
            host = self.rng.choice(self._hosts)
            others_old = any(self._is_old(other, HEARD) for other in self._hosts if other is not host)
            release: Release = self.rng.choice(["this", "later", "later"]) if others_old else "this"
            match self.rng.choice(["restart", "restart", "hand over", "babble"]):
                case "restart":
                    await self._restart(host, release)
                case "hand over":
                    for _, run in self._running():
                        if run.is_leader:
                            await run.hand_over()
                case "babble":
                    self._babble()
                    await self._greet_too_early()
            await trio.sleep(self.rng.uniform(0.1, 3))
            self._require(self.raised_at is None, "the level was raised while a host was of the earlier release")

    def _babble(self) -> None:
        """Have hosts send each other what nobody knows, one way and as a request."""
        for host, run in self._running():
            run.babble(self._other(host).seat.node, self.rng.choice(NEW_KINDS), self.rng.choice([0, 1_000_000]))

    async def _greet_too_early(self) -> None:
        """A frame of a new kind is sent to no host of the earlier release."""
        for host, run in self._running():
            for other in (each for each in self._hosts if host.release == "later" and self._is_old(each, HEARD)):
                answer = await run.greet(other.seat.node)
                self._require(answer[0] == "refused" and "feature level" in answer[1], f"{host} greets: {answer}")

    def _other(self, host: Host) -> Host:
        return self.rng.choice([each for each in self._hosts if each is not host])

    async def _finish_upgrade(self) -> None:
        """Upgrade the others, the last one perhaps while another is down."""
        left = [host for host in self.rng.sample(self._hosts, len(self._hosts)) if host.release == "this"]
        for host in left:
            if host is left[-1]:
                await self._write_what_cannot_be_read(host)
            if host is left[-1] and self.rng.random() < 0.5:
                await self._end(self._other(host))
            await self._restart(host, "later")
            await trio.sleep(self.rng.uniform(0.1, 3))
        self._note("all are upgraded")
        await self._wait(PATIENCE / 2, lambda: self.raised_at is not None)
        if self.raised_at is None:  # Who leads may never have heard of a host that is down.
            for host in self._hosts:
                if host.run is None:
                    self._start(host, "later")
            await self._wait(PATIENCE, lambda: self.raised_at is not None)
        self._require(self.raised_at is not None, "the level stayed where it was after the last upgrade")
        for host in self._hosts:
            if host.run is None and self.rng.random() < 0.5:
                await self._return_late(host)

    async def _return_late(self, host: Host) -> None:
        """Start a host that has missed the rise of the level: while it catches up, it must not refuse what is new."""
        await trio.sleep(HEARD)
        await self._create(host, self._start(host, "later"), "red")

    async def _write_what_cannot_be_read(self, old: Host) -> None:
        """What no host can read stays out of the log.  At what only `old` cannot read, it stops and says why."""
        leading = [(host, run) for host, run in self._running() if run.is_leader and host is not old]
        if not leading or (behind := old.run) is None:
            return
        host, run = leading[0]
        answer = await run.change("CreateStack", uuid=7, environment_id=5, name="ill-typed")
        self._note(host, "ill-typed stack", *answer)
        self._check_run(host, run)
        self._may_stop = behind
        answer = await run.change("CreateStack", uuid="unmarked", environment_id=5, name="unmarked", unmarked=True)
        self._note(host, "stack with an unmarked field", *answer)
        if answer[0] != "done":
            return
        index = run.index
        # A snapshot may take it past the entry; `_saw` then compares the states.
        await self._wait(PATIENCE, lambda: _has_stopped(behind) or behind.index >= index)
        self._require(_has_stopped(behind) or behind.index >= index, f"{old} stays behind and says nothing")
        self._require(not (_has_stopped(behind) and behind.is_leader), f"{old} leads although it has stopped")
        self._note(old, behind.alarms)

    async def _wait(self, patience: float, holds: Callable[[], bool]) -> None:
        with trio.move_on_after(patience):
            while not holds():
                await trio.sleep(0.1)

    async def _bring_back_old_release(self) -> None:
        """Somebody starts the earlier release again: it must say why it does not go on, and do no harm."""
        host = next((each for each in self._hosts if each.run is None), self.rng.choice(self._hosts))
        await self._restart(host, "this")
        run = host.run
        assert run is not None
        await self._wait(PATIENCE, lambda: _says_why(run))
        self._require(_says_why(run), f"{host} has an earlier release than the cluster and says nothing: {run.alarms}")
        self._note(host, run.why_refused or run.alarms)
        self._babble()
        await trio.sleep(self.rng.uniform(0.1, 3))
        others = [(each, its) for each, its in self._running() if each is not host and each.release == "later"]
        took = [await self._create(each, its, "red") for each, its in others]
        self._require(any(took), f"nobody takes changes since {host} has an earlier release")
        self._require(not run.is_leader, f"{host} leads with an earlier release than the cluster's")
        await self._restart(host, "later")

    async def _use_what_is_new(self) -> None:
        """By now it must work from every host."""
        await trio.sleep(HEARD)
        for host, run in self._running():
            other = self._other(host)
            answer = await run.greet(other.seat.node)
            self._require(answer == ("done", "hello you"), f"{host} asks {other} in a new frame: {answer}")
            self._require(await self._create(host, run, "red"), f"{host} cannot use a new field")
            self._require(await self._paint(host, run, "blue"), f"{host} cannot use a new command")

    # What clients do.

    async def _write(self) -> None:
        while self._is_writing:
            await trio.sleep(self.rng.uniform(0.1, 1.2))
            host, run = self.rng.choice(self._running() or [(self._hosts[0], None)])
            if run is None:
                continue
            match self.rng.choice(["plain", "plain", "field", "command"] if host.release == "later" else ["plain"]):
                case "plain":
                    await self._create(host, run, "")
                case "field":
                    await self._create(host, run, "red")
                case "command":
                    await self._paint(host, run, self.rng.choice(["blue", "green"]))

    async def _create(self, host: Host, run: Run, colour: str) -> bool:
        name = f"s{next(self._names)}"
        fields = {"colour": colour} if colour else {}
        answer = await run.change("CreateStack", uuid=name, environment_id=5, name=name, **fields)
        if self._is_done(host, run, answer, f"stack {name} {colour}", is_new=bool(colour)):
            self._stacks[name] = Stack(int(answer[1]), colour)
        elif answer[0] == "refused":
            self._refused.add(name)
        return answer[0] == "done"

    async def _paint(self, host: Host, run: Run, colour: str) -> bool:
        names = [name for name, stack in self._stacks.items() if stack.colour is not None]
        if not names:
            return False
        name = self.rng.choice(names)
        stack = self._stacks[name]
        self._stacks[name] = Stack(stack.id, None)
        answer = await run.change("PaintStack", id=stack.id, colour=colour)
        done = self._is_done(host, run, answer, f"paint {name} {colour}", is_new=True)
        if answer[0] != "unknown":
            self._stacks[name] = Stack(stack.id, colour) if done else stack
        return done

    def _is_done(self, host: Host, run: Run, answer: Answer, what: str, *, is_new: bool) -> bool:
        """Judge an answer; return whether the change was made."""
        self._note(host, what, *answer)
        if answer[0] == "refused":
            self._require(is_new, f"{host} refuses what each release knows: {what}: {answer[1]}")
            self._check_refusal(host, run, answer[1])
        if answer[0] == "done" and is_new:
            self._require(self.raised_at is not None, f"{host} uses what others do not know: {what}")
        return answer[0] == "done"

    def _check_refusal(self, host: Host, run: Run, why: str) -> None:
        """It names the hosts to upgrade, as far as gossip can have told."""
        now = trio.current_time()
        self._require(now < self._raised_time + HEARD, f"{host} still refuses what all know: {why}")
        if now < run.started_at + HEARD:
            return
        named = set(re.findall(r"\bh\d\b", why))
        old = {str(each) for each in self._hosts if self._is_old(each, HEARD)}
        new = {str(each) for each, run in self._running() if not self._is_old(each) and now > run.started_at + HEARD}
        self._require(old <= named and not named & new, f"{old} are to be upgraded, and {host} says: {why}")

    # What must hold.

    def _look(self, host: Host, index: int, state: Mapping[str, Any]) -> None:
        """Judge a state.  Called by the product, which would go on after an error."""
        try:
            self._saw(host, index, state)
        except AssertionError as error:
            self._failure = self._failure or error
            self._nursery.cancel_scope.cancel()

    def _saw(self, host: Host, index: int, state: Mapping[str, Any]) -> None:
        """Each state that a host has."""
        known = self._seen.setdefault(index, state)
        if known != state:
            parts = [part for part in {**known, **state} if known.get(part) != state.get(part)]
            raise AssertionError(f"{host} has another state than others after entry {index}: {parts}")
        is_raised = state["feature_level"] >= LEVEL
        if is_raised and self.raised_at is None:
            old = [str(each) for each in self._hosts if self._is_old(each, HEARD)]
            self._require(not old, f"the level was raised although {old} have the earlier release")
            self._note("level", LEVEL, "from entry", index)
            self._raised_time = trio.current_time()
        if is_raised:
            self.raised_at = min(index, self.raised_at or index)
        self._require(is_raised or index < (self.raised_at or index + 1), f"the level fell at entry {index}")
        stacks = state.get("stacks", {}).values()
        self._require(is_raised or not any("colour" in each for each in stacks), "a colour before its time")

    def _check_run(self, host: Host, run: Run) -> None:
        wrong = [alarm for alarm in run.alarms if "fault" in alarm or "differs" in alarm]
        self._require(not wrong, f"{host}: {wrong}")
        may_stop = run is self._may_stop or (self.raised_at is not None and host.release == "this")
        self._require(may_stop or not _has_stopped(run), f"{host} has stopped: {run.alarms}")
        self._require(not self._wires.cut, f"connections were cut: {self._wires.cut}")

    async def _check_all(self) -> None:
        """In the end all hosts have everything that was acknowledged."""
        await self._wait(PATIENCE, lambda: len({run.index for _, run in self._running()}) == 1)
        indexes = {str(host): run.index for host, run in self._running()}
        self._require(len(set(indexes.values())) == 1, f"not all hosts have caught up: {indexes}")
        self._require((self._wires.relayed_at < inf) == has_relays(self.seed), "relays are for large clusters")
        stacks = {each["name"]: each for each in self._seen[max(self._seen)]["stacks"].values()}
        self._require(not self._refused & stacks.keys(), f"made though refused: {self._refused & stacks.keys()}")
        for name, stack in self._stacks.items():
            self._require(name in stacks, f"stack {name} was acknowledged and is lost")
            found = stacks[name].get("colour", "")
            expected = (stack.colour,) if stack.colour else ("", "grey") if stack.colour == "" else (found,)
            self._require(found in expected, f"stack {name} is {found}, and was made {stack.colour}")
        for host, run in self._running():
            self._check_run(host, run)


def _has_stopped(run: Run) -> bool:
    return any("READ-ONLY: this release cannot read entry" in alarm for alarm in run.alarms)


def _says_why(run: Run) -> bool:
    told = run.why_refused or " ".join(run.alarms)
    return ("feature level" in told and "release" in told) or _has_stopped(run)
