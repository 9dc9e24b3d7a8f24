"""The scene of an upgrade to a later format (tests/sim/later.py): hosts change releases in any order, and back.

Clients write all the time, through hosts of both, and hosts are killed at each step of the barrier. No change is lost,
all hosts have the same at the same entry, each row is migrated once, and until the barrier every host can go back.
"""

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
from node.plan.barrier import WAIT_FOR_DEAD
from node.store.log import LogStore
from protocol.ids import Index, NodeId, Term, new_node_id
from protocol.raft.messages import Entry, EntryKind, encode_config, make_config
from protocol.raft.vocabulary import HardState, SavedState
from scripts.buildlib.core_main import fold
from tests.sim.cluster import run_seeded
from tests.sim.later import LEVEL, load_later
from tests.sim.nodes import START_MS, admission_of, founding, write_identity
from tests.sim.raft_parts import has_relays
from tests.sim.release_host import Run, Seat
from tests.sim.release_wires import Wires
from tests.sim.sim_disk import in_memory_folder

Release = Literal["this", "later"]
PATIENCE = 20.0
"""Seconds within which what must happen has happened."""
NEW_KINDS = (99, 200)
"""Of frames that neither release knows."""
STEPS = ("written", "applied", "snapshot")
"""What happens to the barrier on a host, in this order."""


@dataclass(eq=False)
class Host:
    """A host: its disk outlives each run of a daemon, and each release."""

    seat: Seat
    release: Release = "this"
    run: Run | None = None

    def __str__(self) -> str:
        return self.seat.name


class ReleasesStory:
    """One upgrade from one seed."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self.seed, self.show = seed, show
        self.rng = Random(f"{seed} releases")
        self.lived = 0.0
        self.barrier: int | None = None
        """The first entry after which a host was seen with the later format."""
        self._kill_at = {step for step in STEPS if self.rng.random() < 0.6}
        self._last_old, self._is_all_upgraded = 0, False
        self._left_behind: Host | None = None
        self._trace = sha256()
        self._folder = in_memory_folder()
        self._wires = Wires(Random(self.rng.getrandbits(64)))
        self._hosts: list[Host] = []
        self._seen: dict[int, Mapping[str, Any]] = {}
        """After which entry somebody had which state."""
        self._stacks: set[str] = set()
        self._old_stacks: set[str] = set()
        """Those that were there before the barrier."""
        self._refused: set[str] = set()
        self._names, self._is_writing = count(1), True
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
                self._reach,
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
        host.release = release
        host.run = run = self._runs[release](
            host.seat,
            self._wires,
            Random(self.rng.getrandbits(64)),
            lambda: START_MS + int(trio.current_time() * 1000),
            lambda index, state: self._look(host, index, state),
            [other.seat.place for other in self._hosts if other is not host],
            lambda level, snapshot, entries: fold(snapshot, entries),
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

    def _other(self, host: Host) -> Host:
        return self.rng.choice([each for each in self._hosts if each is not host])

    async def _wait(self, patience: float, holds: Callable[[], bool]) -> None:
        with trio.move_on_after(patience):
            while not holds():
                await trio.sleep(0.1)

    # What happens to them.

    async def _change_hosts(self) -> None:
        """Upgrade hosts, take them back, restart them; at least one keeps this release."""
        await trio.sleep(self.rng.uniform(1, 4))
        for _ in range(self.rng.randint(3, 9)):
            host = self.rng.choice(self._hosts)
            others_old = any(other.release == "this" for other in self._hosts if other is not host)
            match self.rng.choice(["restart", "restart", "restart", "hand over", "babble"]):
                case "restart":
                    await self._restart(host, self.rng.choice(["this", "later", "later"]) if others_old else "this")
                case "hand over":
                    for _, run in self._running():
                        if run.is_leader:
                            await run.hand_over()
                case "babble":
                    for each, run in self._running():
                        run.babble(self._other(each).seat.node, self.rng.choice(NEW_KINDS), self.rng.choice([0, 10**6]))
            await trio.sleep(self.rng.uniform(0.1, 3))
        if self.rng.random() < 0.4:
            for host in [each for each in self._hosts if each.release == "later"]:
                await self._restart(host, "this")
            await self._require_changes("after all hosts went back")

    async def _finish_upgrade(self) -> None:
        """Upgrade the others. One may be down instead, and stay so."""
        left = [host for host in self.rng.sample(self._hosts, len(self._hosts)) if host.release == "this"]
        for host in left:
            await self._end(host)
            self._is_all_upgraded = host is left[-1]
            if host is left[-1] and self.rng.random() < 0.4:
                self._left_behind = host
            else:
                await self._restart(host, "later")
            await trio.sleep(self.rng.uniform(0.1, 3))
        await self._wait(3 * PATIENCE + 2 * WAIT_FOR_DEAD, lambda: self.barrier is not None)
        self._require(self.barrier is not None, "the barrier was not passed after the last upgrade")
        await trio.sleep(PATIENCE / 2)
        self._kill_at.clear()
        await self._require_changes("after the barrier")

    def _reach(self, step: str) -> None:
        """Kill the leader, any host or all of them, when the first host has taken a step of the barrier."""
        if step in self._kill_at and (step == "written" or self.barrier is not None):
            self._kill_at.remove(step)
            running = [(host, run) for host, run in self._running() if host.release == "later"]
            leaders = [(host, run) for host, run in running if run.is_leader]
            for host, run in self.rng.choice([leaders, leaders, [self.rng.choice(running)], running]):
                self._note("kill", host, "at the step", step)
                host.run = None
                self._wires.ports.pop(host.seat.node, None)
                run.scope.cancel()
                self._nursery.start_soon(self._start_again, host, run)

    async def _start_again(self, host: Host, killed: Run) -> None:
        await killed.ended.wait()
        await trio.sleep(self.rng.choice([0.2, 1.0, 3.0]))
        if self.barrier is not None and self.rng.random() < 0.3:  # Perhaps it has the entry, and no snapshot yet.
            self._start(host, "this")
            await trio.sleep(2)
            await self._end(host)
        self._start(host, "later")

    async def _bring_back_old_release(self) -> None:
        """Somebody starts the earlier release again: it must say why it does not go on, and do no harm."""
        host = self._left_behind or self.rng.choice(self._hosts)
        await self._restart(host, "this")
        run = host.run
        assert run is not None
        await self._wait(PATIENCE, lambda: _says_why(run))
        self._require(_says_why(run), f"{host} has an earlier release than the cluster and says nothing: {run.alarms}")
        self._note(host, run.why_refused or run.alarms)
        await self._require_changes(f"since {host} has an earlier release", besides=host)
        self._require(not run.is_leader, f"{host} leads with an earlier release than the cluster's")
        await self._restart(host, "later")
        await self._require_changes("in the end")

    # What clients do.

    async def _require_changes(self, when: str, besides: Host | None = None) -> None:
        """Each running host must take a change soon."""
        for host, run in self._running():
            with trio.move_on_after(PATIENCE) as waiting:
                while host is not besides and not await self._create(host, run):
                    await trio.sleep(0.5)
            self._require(not waiting.cancelled_caught, f"{host} takes no changes {when}")

    async def _write(self) -> None:
        while self._is_writing:
            await trio.sleep(self.rng.uniform(0.1, 1.2))
            if running := self._running():
                await self._create(*self.rng.choice(running))

    async def _create(self, host: Host, run: Run) -> bool:
        name = f"s{next(self._names)}"
        outcome, why = await run.change("CreateStack", uuid=name, environment_id=5, name=name)
        self._note(host, "stack", name, outcome, why)
        if outcome == "done":
            self._require(run.level < LEVEL or self.barrier is not None, f"{host} writes before the barrier")
            self._stacks.add(name)
        elif outcome == "refused":
            self._require("changes pause" in why or "takes no changes" in why, f"{host} refuses {name}: {why}")
            self._refused.add(name)
        return outcome == "done"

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
        stacks = state.get("stacks", {})
        colours = {each["name"]: each.get("colour") for each in stacks.values()}
        plain = {**state, "stacks": {key: {**each, "colour": None} for key, each in stacks.items()}}
        if (known := self._seen.setdefault(index, plain)) != plain:
            parts = [part for part in {**known, **plain} if known.get(part) != plain.get(part)]
            raise AssertionError(f"{host} has another state than others after entry {index}: {parts}")
        if state["feature_level"] < LEVEL:
            self._last_old = max(self._last_old, index)
            self._old_stacks.update(colours)
        else:
            self._require(self._is_all_upgraded, "the barrier was passed while a host ran the earlier release")
            self._require(host.release == "later", f"{host} has passed the barrier with the earlier release")
            self.barrier = min(index, self.barrier or index)
            self._reach("applied")
        self._require(self._last_old < (self.barrier or inf), f"the format fell at entry {self._last_old}")
        for name, colour in colours.items() if host.release == "later" else ():
            self._require(colour == ("grey" if name in self._old_stacks else "red"), f"{host} has {name} in {colour}")

    def _check_run(self, host: Host, run: Run) -> None:
        wrong = [alarm for alarm in run.alarms if "fault" in alarm or "differs" in alarm]
        self._require(not wrong, f"{host}: {wrong}")
        may_stop = self.barrier is not None and host.release == "this"
        self._require(may_stop or not _says_why(run), f"{host} has stopped: {run.why_refused or run.alarms}")
        self._require(not self._wires.cut, f"connections were cut: {self._wires.cut}")

    async def _check_all(self) -> None:
        """In the end all hosts have everything that was acknowledged."""
        await self._wait(PATIENCE, lambda: len({run.index for _, run in self._running()}) == 1)
        indexes = {str(host): run.index for host, run in self._running()}
        self._require(len(indexes) == len(self._hosts), f"not all hosts run: {indexes}")
        self._require(len(set(indexes.values())) == 1, f"not all hosts have caught up: {indexes}")
        self._require((self._wires.relayed_at < inf) == has_relays(self.seed), "relays are for large clusters")
        stacks = {each["name"] for each in self._seen[max(self._seen)]["stacks"].values()}
        self._require(not self._refused & stacks, f"made though refused: {self._refused & stacks}")
        self._require(self._stacks <= stacks, f"acknowledged and lost: {self._stacks - stacks}")
        for host, run in self._running():
            self._check_run(host, run)


def _says_why(run: Run) -> bool:
    told = run.why_refused or " ".join(run.alarms)
    return "later format than this release" in told or "cannot be read by this release" in told or "READ-ONLY" in told
