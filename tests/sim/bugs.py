"""Bugs for the simulator to find: one rule each, and a substitution in the source that breaks it.

A test holds each substitution against the source; tests/sim/planted.py puts them in.
"""

from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


@dataclass(frozen=True, slots=True)
class Bug:
    """A rule broken: in `module`, `old`, which must be there once, becomes `new`."""

    name: str
    module: str
    old: str
    new: str
    scenes: tuple[str, ...] = ("group", "cluster")
    """Where it can show."""

    @property
    def path(self) -> Path:
        return ROOT / f"{self.module.replace('.', '/')}.py"


CORE, LEADERSHIP, LOG = "protocol.raft.core", "protocol.raft.leadership", "protocol.raft.log"
ELECTION = "protocol.raft.election"
CLUSTER, GOSSIP, ENTRY = ("cluster",), ("gossip",), ("entry",)
DISK, STATE, LIES = ("disk", "cluster"), ("state", "cluster"), ("lies",)
LIMITS, RELEASES, COPIES, ONLY_STATE = ("limits",), ("releases",), ("copies",), ("state",)

BUGS: tuple[Bug, ...] = (
    # Elections.
    Bug(
        "vote twice in a term",
        ELECTION,
        "            and self._hard.vote in (None, sender)\n",
        "",
    ),
    Bug(
        "vote not saved",
        ELECTION,
        "hard = self._hard if self._hard != self._saved else None",
        "hard = HardState(self._hard.term) if self._hard != self._saved else None",
    ),
    Bug(
        "vote sent before it is on disk",
        "node.consensus.driver",
        "early, late = split_sends(output, is_leader=raft.is_leader)",
        "early, late = (output.send, ()) if output.hard else split_sends(output, is_leader=raft.is_leader)",
        CLUSTER,
    ),
    Bug(
        "up-to-date check forgotten",
        LOG,
        "return (last_term, last_index) >= (self.last_term, self.last_index)",
        "return True",
    ),
    Bug(
        "pre-vote promised beside a leader",
        CORE,
        "        if request.term > self.term and self._is_content(now):\n            return\n",
        "",
    ),
    Bug(
        "whoever hears a leader helps to replace it",
        CORE,
        "        if isinstance(message, VoteRequest) and not message.is_transfer and self._is_content(now):\n"
        "            return\n",
        "",
    ),
    Bug(
        "learner made transferee",
        LEADERSHIP,
        "others = [v for v in self._log.config.voters if",
        "others = [v for v in self._log.config.members if",
    ),
    Bug(
        "quorum check forgotten",
        CORE,
        "if self._leadership.is_cut_off(now):",
        "if False:",
    ),
    Bug("term of an old leader ignored", CORE, "        if request.term < self.term:\n", "        if False:\n"),
    Bug(
        "quorum of those who answer",
        "protocol.raft.quorum",
        ">= majority(len(config.voters))",
        ">= majority(len(those))",
    ),
    Bug("majority off by one", "protocol.raft.quorum", "return voters // 2 + 1", "return (voters + 1) // 2"),
    # Replication.
    Bug(
        "entry of an old term committed by counting",
        CORE,
        "if self._log.term_at(index) != self.term or not self._log.commit_to(index):",
        "if not self._log.commit_to(index):",
    ),
    Bug(
        "learner counted as a voter",
        "protocol.raft.quorum",
        "values = sorted((value_of(voter) for voter in config.voters), reverse=True)",
        "values = sorted((value_of(voter) for voter in config.members), reverse=True)",
    ),
    Bug(
        "acknowledged before it is on disk",
        "node.consensus.driver",
        "early, late = split_sends(output, is_leader=raft.is_leader)",
        "early, late = (output.send, ()) if output.append else split_sends(output, is_leader=raft.is_leader)",
        CLUSTER,
    ),
    Bug(
        "log cut back without a conflict",
        LOG,
        "            if self.term_at(entry.index) == entry.term:\n                continue\n",
        "",
    ),
    Bug(
        "commit beyond what is known to agree",
        "protocol.raft.following",
        "self._log.commit_to(min(request.commit, last))",
        "self._log.commit_to(min(request.commit, self._log.last_index))",
    ),
    Bug(
        "previous entry not compared",
        "protocol.raft.following",
        "if request.prev_index >= self._log.commit_index and prev_term != request.prev_term:",
        "if request.prev_index > self._log.last_index:",
    ),
    Bug(
        "cut not carried out on disk",
        LOG,
        "            self._truncate_from = min(index, self._truncate_from or index)\n",
        "",
    ),
    Bug(
        "applied out of order",
        LOG,
        "return tuple(self._entries[start:stop])",
        "return tuple(self._entries[start:stop][::-1])",
    ),
    Bug(
        "read without asking a majority",
        LEADERSHIP,
        "heard = quorum_value(self._log.config, self._heard_seq)",
        "heard = inf",
    ),
    Bug(
        "leadership handed to one that lags",
        LEADERSHIP,
        "if self._progress[self.transferee].match == self._log.last_index:",
        "if True:",
    ),
    # Membership and snapshots.
    Bug(
        "group changed before an own entry is committed",
        CORE,
        "if not self.is_config_committed or self.commit_index < leadership.first_index:",
        "if not self.is_config_committed:",
    ),
    Bug(
        "several voters changed at once",
        "protocol.raft.quorum",
        "    if len(changed) > 1:\n",
        "    if len(changed) > 9:\n",
        ("group",),
    ),
    Bug(
        "snapshot keeps a log that disagrees",
        LOG,
        "if self.term_at(meta.index) == meta.term:",
        "if self.term_at(meta.index) is not None:",
    ),
    Bug(
        "results of retries lost in a snapshot",
        "node.state.codec",
        'return b"".join(_encode(state))',
        'return b"".join(_encode(msgspec.structs.replace(state, recent=())))',
        STATE,
    ),
    # The disk.
    Bug(
        "snapshot read without its checksum",
        "node.store.records",
        "        if checksum(data, key, stored.meta.index) != crc:\n",
        "        if False:\n",
        DISK,
    ),
    Bug(
        "entry read without its checksum",
        "node.store.records",
        "        if checksum(data, index, term, kind) != crc:\n",
        "        if False:\n",
        DISK,
    ),
    Bug(
        "lost end of the log not noticed",
        "node.store.log",
        "            self._check_mark()\n            stored",
        "            stored",
        DISK,
    ),
    Bug(
        "snapshot replaced by an older one",
        "node.store.log",
        "if stored is None or stored.meta.index < staging.snapshot.meta.index:",
        "if True:",
        DISK,
    ),
    Bug(
        "promises kept in memory when the disk failed",
        "node.consensus.driver",
        "            raft = await (self._begin_again(raft) if failed is None else self._recover(raft, failed))\n",
        "            await (self._begin_again(raft) if failed is None else self._recover(raft, failed))\n"
        "            self._context.raft = raft\n",
        CLUSTER,
    ),
    # The driver.
    Bug(
        "early send counts entries as committed before the flush",
        "node.consensus.output_order",
        "isinstance(each.message, AppendRequest) and each.message.commit < first for each",
        "isinstance(each.message, AppendRequest) for each",
        CLUSTER,
    ),
    Bug(
        "notice of a commit never sent",
        "node.consensus.commit_notifier",
        "self.due = min(self.due, now + HOLD) if self._held else inf",
        "self.due = inf",
        CLUSTER,
    ),
    # The state and the planners.
    Bug(
        "retried proposal applied twice",
        "node.state.apply",
        "    if (known := txn.result_of(proposal.id)) is not None:",
        "    if (known := txn.result_of(proposal.id)) is not None and False:",
        STATE,
    ),
    Bug(
        "session table lost with the next entries",
        "node.state.txn",
        "            self._recent = RecentResults(self._base.recent)\n",
        "            self._recent = RecentResults(())\n",
        STATE,
    ),
    Bug(
        "time runs backwards",
        "node.state.apply",
        "txn.begin(next_time(txn.last_at, proposal.at))",
        "txn.begin(proposal.at)",
        STATE,
    ),
    Bug(
        "address freed before the container is gone",
        "node.state.allocations",
        "            self._hold_address(host_id, container.address, container)\n",
        "            if container.desired != 'removed':\n"
        "                self._hold_address(host_id, container.address, container)\n",
        STATE,
    ),
    Bug(
        "port given twice",
        "node.state.ports",
        "            return binds is None\n",
        "            return True\n",
        STATE,
    ),
    Bug(
        "container run on every host",
        "node.plan.host.agent",
        "for row in state.containers.values() if row.host_id == host_id}",
        "for row in state.containers.values()}",
        STATE,
    ),
    Bug(
        "strays removed by a replica that lags",
        "node.plan.host.agent",
        "for stray in strays if state_is_current else ():",
        "for stray in strays:",
        STATE,
    ),
    Bug(
        "names of stopped containers kept",
        "node.plan.host.names",
        'return row.desired == "running" and row.seen.status == "running" and row.host_id not in lost',
        'return row.seen.status in ("running", "exited") and row.host_id not in lost',
        STATE,
    ),
    Bug(
        "names of containers that never ran",
        "node.plan.host.names",
        'return row.desired == "running" and row.seen.status == "running" and row.host_id not in lost',
        'return row.desired == "running" and row.host_id not in lost',
        STATE,
    ),
    Bug(
        "names of hosts that are back forgotten",
        "node.plan.host.names",
        "changed, self._lost = self._lost ^ lost, lost",
        "changed, self._lost = lost - self._lost, lost",
        STATE,
    ),
    Bug(
        "alias left at the old name of a service",
        "node.plan.host.aliases",
        "self._moved[service_id] = None\n        return True",
        "return True",
        STATE,
    ),
    # The way in.
    Bug(
        "secret of a token not compared",
        "protocol.admission",
        "if token is None or not is_secret_right or",
        "if token is None or",
        ENTRY,
    ),
    Bug("token good for ever", "protocol.tokens", "and now >= expires_at", "and now < 0", ENTRY),
    Bug("ended token taken", "node.plan.facts", 'is_rotated=token.state != "active"', "is_rotated=False", ENTRY),
    Bug(
        "token's secret told to whoever answers",
        "protocol.admission",
        "    if token.matches_ca(served_digest):\n",
        "    if True:\n",
        ENTRY,
    ),
    Bug(
        "expired certificate taken for good",
        "protocol.pki",
        "    if not certificate.not_valid_before_utc <= now <= certificate.not_valid_after_utc:\n",
        "    if not certificate.not_valid_before_utc <= now:\n",
        ENTRY,
    ),
    Bug(
        "certificate of another cluster taken for good",
        "protocol.pki",
        "certificate.verify_directly_issued_by(ca)",
        "pass",
        ENTRY,
    ),
    Bug(
        "certificate for a key that the asker lacks",
        "protocol.pki",
        "    if not is_signed:\n",
        "    if False:\n",
        ENTRY,
    ),
    Bug("certificate never renewed", "protocol.pki", "(end - begin) * 2 / 3", "(end - begin) * 2", ENTRY),
    Bug(
        "CA key sealed to a host that was removed",
        "node.state.keys",
        "host.node == command.node and host.removed is None",
        "host.node == command.node",
        ENTRY,
    ),
    Bug(
        "copy of the CA key left to who votes no more",
        "node.plan.leader.seals",
        "sorted(holders - set(voters))",
        "()",
        ENTRY,
    ),
    Bug(
        "old gossip key kept for ever",
        "protocol.seal",
        "        return self._ciphers.get(wanted)\n",
        "        KEPT.update(self._ciphers)\n        return KEPT.get(wanted)\n\n\n"
        "KEPT: dict[bytes, AESGCM] = {}\n\n\nclass _Rest:\n    pass\n",
        ENTRY,
    ),
    Bug(
        "removed host answered",
        "node.peers.link",
        "        if caller.node is not None and not self._is_host(caller.node):\n",
        "        if False:\n",
        ENTRY,
    ),
    Bug(
        "refused host tries all the time",
        "node.peers.link",
        "if trio.current_time() >= since + LAST_BACKOFF:",
        "if True:",
        ENTRY,
    ),
    Bug(
        "probe answered without a proof",
        "protocol.probe",
        "    if not hmac.compare_digest(tag,",
        "    if False and (tag,",
        ENTRY,
    ),
    # Who may do what.
    Bug(
        "ended session forgotten by the fastest clock",
        "node.state.accounts",
        "in txn.ended_sessions.items() if find_account(txn, row.account_id) is not None}",
        "in txn.ended_sessions.items() if row.ends > txn.at}",
        STATE,
    ),
    Bug(
        "sessions outlive a new password",
        "node.state.accounts",
        "    if not command.is_same:\n",
        "    if command.is_same:\n",
        STATE,
    ),
    Bug(
        "last administrator locked out",
        "node.state.accounts",
        'if row.kind != "admin" or txn.settings.get(PROVIDER) is None:',
        "if True:",
        STATE,
    ),
    Bug(
        "link into another environment",
        "node.state.service_links",
        "target is None or target.environment_id != row.environment_id or",
        "target is None or",
        STATE,
    ),
    # Secrets of environments, and who may say what.
    Bug(
        "password dropped though a host can read it",
        "node.state.secrets",
        "if not living & key.copies.keys()]",
        "if living - key.copies.keys()]",
        STATE,
    ),
    Bug(
        "removed host keeps the key in use",
        "node.plan.host.secret_keys",
        "    if not keys or strangers:\n",
        "    if not keys:\n",
        STATE,
    ),
    Bug(
        "old key dropped before its secrets are moved",
        "node.state.secrets",
        "        if key.id not in used:\n",
        "        if True:\n",
        STATE,
    ),
    Bug(
        "way to the hosts of another environment",
        "node.plan.host.peers",
        "        and other.environment_id == host.environment_id\n",
        "",
        STATE,
    ),
    Bug(
        "any host decides what is the leader's to decide",
        "node.plan.authorization",
        '    if command.BY == "people":\n',
        '    if command.BY in ("people", "leader"):\n',
        STATE,
    ),
    Bug(
        "host believed about another host",
        "node.plan.authorization",
        "    if command.node != sender.node:\n",
        "    if False:\n",
        STATE,
    ),
    Bug(
        "host believed about containers of another host",
        "node.plan.authorization",
        "row.host_id not in (None, sender.id)",
        "row.host_id == 0",
        STATE,
    ),
    Bug(
        "copy of the CA key spoilt by another host",
        "node.plan.authorization",
        "if command.node in state.sealed_ca_keys else None",
        "if False else None",
        ENTRY,
    ),
    Bug(
        "token outlives its maker's rights",
        "node.plan.tokens",
        'account is not None and (account.kind, account.state) == ("admin", "active")',
        "account is not None",
        ENTRY,
    ),
    Bug(
        "host let into an environment that is not active",
        "node.plan.tokens",
        '    if environment is None or environment.state != "active":\n',
        "    if environment is None:\n",
        ENTRY,
    ),
    Bug(
        "hosts of an inactive environment vote",
        "node.plan.leader.members",
        " or host.environment_id not in active}",
        "}",
        ENTRY,
    ),
    Bug(
        "renewed certificate for no environment",
        "node.joining.admission",
        "        where = None if environment_id is None else",
        "        where = None if environment_id else",
        ENTRY,
    ),
    Bug(
        "API certificate in another host's name",
        "node.plan.api_names",
        "if name is not None and name not in taken]",
        "if name is not None]",
        ENTRY,
    ),
    Bug(
        "unfit host let in",
        "node.joining.admission",
        "refused = refused or refusal_of(check_facts(request.facts, self._facts(), self.now()))",
        "refused = refused or None",
        ENTRY,
    ),
    # Gossip.
    Bug(
        "stale incarnation wins",
        "protocol.swim.members",
        "return (incarnation, state) > (self.incarnation, self.state)",
        "return state > self.state or incarnation != self.incarnation",
        GOSSIP,
    ),
    Bug(
        "refuted in the same incarnation",
        "protocol.swim.claims",
        "max(above, mine.incarnation) + 1",
        "max(above, mine.incarnation)",
        GOSSIP,
    ),
    # Well-typed nonsense in the log.
    Bug(
        "account's number with thousands of digits",
        "node.state.members",
        'r"1a(0|[1-9][0-9]{0,18})\\Z"',
        'r"1a([0-9]+)\\Z"',
        LIMITS,
    ),
    Bug(
        "peer without a key for the tunnel",
        "node.plan.host.peers",
        '        and (state.cluster.overlay_mode == "vxlan" or len(other.overlay_key) == KEY_BYTES)\n',
        "",
        LIMITS,
    ),
    Bug(
        "time that no calendar has",
        "node.api.calls.times",
        "min(max(milliseconds // 1000, 0), _LAST_SECOND)",
        "milliseconds // 1000",
        LIMITS,
    ),
    Bug(
        "refusal remembered with all that it quotes",
        "node.model.results",
        "message=_shorten(str(self))",
        "message=str(self)",
        LIMITS,
    ),
    Bug(
        "read-only host keeps its vote",
        "protocol.raft.voters",
        "return {**self.dead_since, **self.read_only_since}",
        "return {**self.dead_since}",
        ("group",),
    ),
    # Members that lie.
    Bug(
        "terms used up by a liar",
        ELECTION,
        "        if term <= FREE_TERMS:\n",
        "        if True:\n",
        LIES,
    ),
    Bug(
        "term that is too far ahead refused for good",
        ELECTION,
        "return min(term, max(self.term, Term(self._rise_from + TERM_RISE)))",
        "return term if term <= max(self.term, FREE_TERMS) + TERM_RISE else self.term",
        LIES,
    ),
    Bug(
        "snapshot without room for a log behind it",
        "protocol.raft.following",
        "if chunk.meta.index > max(FREE_INDEXES, self._log.last_index) + INDEX_RISE:",
        "if False:",
        LIES,
    ),
    Bug(
        "death that nobody can refute",
        "protocol.swim.claims",
        "        claim = self._within_reach(claim)\n",
        "",
        LIES,
    ),
    Bug(
        "invented members taken in without a bound",
        "protocol.swim.claims",
        "        if len(self._strangers) >= MAX_STRANGERS:\n",
        "        if False:\n",
        LIES,
    ),
    Bug(
        "entries dated by the leader's own clock",
        "node.consensus.clocks",
        "return own_ms if abs(theirs - own_ms) <= APART_MS else theirs",
        "return own_ms",
        LIES,
    ),
    Bug(
        "time stays where a wrong clock has brought it",
        "node.state.clock",
        "return now if now < last - MAX_BACK_MS else max(last, now)",
        "return max(last, now)",
        LIES,
    ),
    # Copies of a host.
    Bug(
        "copy of a host may follow any start",
        "node.state.hosts",
        'return row.start in ("", command.start, *command.known) or row.place == command.place',
        "return True",
        COPIES,
    ),
    Bug(
        "copy votes before a leader knows of it",
        "node.plan.host.claims",
        'return "wait" if is_doubtful or (has_moved and has_others) else "run"',
        'return "run"',
        COPIES,
    ),
    Bug(
        "earlier starts forgotten before the cluster has this one",
        "node.plan.host.claims",
        "return known if start in known else (*known[: MAX_KNOWN - 1], start)",
        "return (start,)",
        COPIES,
    ),
    # Upgrades of services.
    Bug(
        "rollback leaves new containers that were stopped",
        "node.plan.leader.upgrades",
        """(not slot.runs_other and service.state != "rolling-back")""",
        "not slot.runs_other",
        ONLY_STATE,
    ),
    Bug(
        "rollback gives up at once and leaves the new containers",
        "node.plan.leader.upgrades",
        """        case "rolling-back" if _is_broken_as_before(plan, slots):\n""",
        """        case "rolling-back" if not (slots := []):\n""",
        ONLY_STATE,
    ),
    Bug(
        "old containers not kept for a rollback",
        "node.plan.leader.upgrades",
        """    if service.state == "rolling-back":\n        return removal(""",
        """    if True:\n        return removal(""",
        ONLY_STATE,
    ),
    Bug(
        "rollback keeps the new launch config",
        "node.state.upgrades",
        "with_launch(moved, upgrade.previous, upgrade.previous_sidekicks, txn.at)",
        "moved",
        ONLY_STATE,
    ),
    Bug(
        "stack finished while one of its services is upgraded",
        "node.state.upgrades",
        """command.move == "finishupgrade" and busy is not None""",
        "False",
        ONLY_STATE,
    ),
    Bug(
        "upgrade rolls back by itself after people have canceled it",
        "node.state.upgrades",
        """row.state != "upgrading" or row.upgrade is None""",
        "row.upgrade is None",
        ONLY_STATE,
    ),
    Bug(
        "address given on while the old container still uses it",
        "node.state.containers",
        "if not service.retain_ip or service.upgrade is None or service.upgrade.start_first:",
        "if service.upgrade is None:",
        ONLY_STATE,
    ),
    Bug(
        "launch config of a service kept twice in its history",
        "node.state.launch_history",
        " for each in history if each is not known)",
        " for each in history)",
        ONLY_STATE,
    ),
    Bug(
        "container leaves a dead host without its data",
        "node.plan.leader.moving",
        " or why_unit_stays(plan, row) is not None:",
        ":",
        ONLY_STATE,
    ),
    # Two releases in one cluster.
    Bug(
        "what is new proposed before every host knows it",
        "node.consensus.driver",
        "if state is None or (level := needed_level(command)) <= state.feature_level:",
        "if state is None or (level := needed_level(command)) <= 99:",
        RELEASES,
    ),
    Bug(
        "host that was away refuses what all know",
        "node.consensus.driver",
        "            if not self.is_current:\n",
        "            if False:\n",
        RELEASES,
    ),
    Bug(
        "feature level raised with the first host",
        "node.plan.leader.features",
        "common = min(",
        "common = max(",
        RELEASES,
    ),
    Bug(
        "hosts to upgrade named wrongly",
        "node.plan.leader.features",
        "host.removed is None and _level_of(host, members) < level]",
        "host.removed is None and _level_of(host, members) <= level]",
        RELEASES,
    ),
    Bug(
        "earlier release goes on beyond its feature level",
        "node.consensus.state_machine",
        "if applied.state is not None and applied.state.feature_level > FEATURE_LEVEL:",
        "if False:",
        RELEASES,
    ),
    Bug(
        "changes applied along with a feature level that is too high",
        "node.consensus.state_machine",
        "            if _raised_level(proposal.command) > FEATURE_LEVEL:\n",
        "            if False:\n",
        RELEASES,
    ),
    Bug(
        "defaults written into commands",
        "node.commands.command",
        "omit_defaults=True",
        "omit_defaults=False",
        RELEASES,
    ),
    Bug(
        "defaults written into snapshots",
        "node.model.row",
        "omit_defaults=True",
        "omit_defaults=False",
        RELEASES,
    ),
    Bug(
        "unknown frame cuts the link",
        "node.peers.link",
        "self._invalid_inputs.note(InvalidInput.KIND, caller.address, why, trio.current_time())",
        "raise DecodeError(why)",
        RELEASES,
    ),
    Bug(
        "new frame sent before every host knows it",
        "node.peers.link",
        "if (level := SINCE.get(kind, 1)) > self._feature_level():",
        "if (level := SINCE.get(kind, 1)) > 99:",
        RELEASES,
    ),
    # Placement and health.
    Bug(
        "placement ignores labels of hosts",
        "node.plan.leader.placement_rules",
        "return HostLabels(texts, are_wanted)",
        "return None",
        STATE,
    ),
    Bug(
        "placement ignores neighbours",
        "node.plan.leader.placement_rules",
        "missing -= self._texts_of(row)",
        "pass",
        STATE,
    ),
    Bug(
        "placement of a global service heeds its scale",
        "node.plan.leader.global_services",
        "return len(hosts), counting",
        "return service.scale, counting",
        STATE,
    ),
    Bug(
        "replacement of unhealthy containers ignores the strategy",
        "node.plan.leader.recovery",
        "if _may_go(each, healthy)]",
        "]",
        STATE,
    ),
    Bug(
        "replacement of containers that are still starting",
        "node.plan.leader.recovery",
        'is_unhealthy = "unhealthy" in',
        'is_unhealthy = row.seen.health == "starting" or "unhealthy" in',
        STATE,
    ),
    # What compose files ask for.
    Bug(
        "service starts before its dependency",
        "node.plan.leader.services",
        "    if waits is not None:\n",
        "    if False:\n",
        ONLY_STATE,
    ),
    Bug(
        "container placed away from its volume",
        "node.plan.leader.volume_homes",
        "return None if host.id in self.hosts else",
        "return None if self.hosts else",
        ONLY_STATE,
    ),
    # Drained hosts.
    Bug(
        "drained container removed before its replacement runs",
        "node.plan.leader.migration",
        "return old if has_settled(plan, new) else None",
        "return old",
        STATE,
    ),
    Bug(
        "drained host runs containers past its deadline",
        "node.state.drains",
        'replace(row, desired="stopped") if runs_nothing(host) and row.desired == "running" else row',
        "replace(row)",
        STATE,
    ),
    Bug(
        "reservations not checked",
        "node.state.containers",
        "    _check_reservation(txn, host, launch, predecessors)\n",
        "",
        STATE,
    ),
    # Histories.
    Bug(
        "history told in the order of an index",
        "node.state.history_events",
        "        rows.sort(key=lambda pair: (pair[1].id, type(pair[1]).__name__))\n",
        "        pass\n",
        ONLY_STATE,
    ),
    Bug(
        "changes made without a name in the history",
        "node.state.history",
        "            who=self.who,\n",
        "",
        ONLY_STATE,
    ),
    # Secrets in containers.
    Bug(
        "containers keep the old value of a secret",
        "node.plan.leader.rotation",
        "    if not waiting:\n",
        "    if len(waiting) <= 1:\n",
        ONLY_STATE,
    ),
    Bug(
        "all containers restart at once for a secret",
        "node.plan.leader.rotation",
        "outdated[(following or waiting[0]).id]",
        "sum(outdated.values(), [])",
        ONLY_STATE,
    ),
    # Units.
    Bug(
        "sidekicks left when their container goes",
        "node.state.containers",
        "    unit = txn.allocations.unit_of(row)\n",
        "    unit = (row,)\n",
        STATE,
    ),
    Bug(
        "container made before the one whose volumes it has",
        "node.plan.host.bonds",
        "is_complete=len(there) == len(others)",
        "is_complete=True",
        STATE,
    ),
    Bug(
        "scale counted with sidekicks",
        "node.plan.leader.service_steps",
        "found = {row.deployment_unit or row.uuid: row for",
        "found = {row.uuid: row for",
        STATE,
    ),
)


def by_name(name: str) -> Bug:
    return next(bug for bug in BUGS if bug.name == name)
