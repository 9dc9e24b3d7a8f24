"""Private texts are sealed in the stored state, and that changes nothing for those who have the key."""

from random import Random
from typing import get_args

import pytest
from hypothesis import given, strategies as st
from msgspec.structs import replace

from node import commands as c
from node.auth.ring import Ring
from node.capabilities.keys import text_resealer
from node.capabilities.keys.text_resealer import resealing_steps
from node.migrations.reading import format_begun_by
from node.model import DEFAULT_ENVIRONMENT_ID, TABLES, AuditEntry
from node.model.launch import HASH_LABEL
from node.plan.leader.rounds import ClusterView
from node.state.apply import apply
from node.state.codec import decode_state, encode_state
from node.state.texts.cipher import TextCipher, key_number, needs_sealing, plain_length, seal_command
from node.state.texts.places import TEXT_TABLES, owner_of_command, private_texts, text_fields
from node.state.texts.view import OpenView
from node.steps import finish
from protocol.raft.messages import MAX_ENTRY_BYTES
from tests.fakes.planning import plan
from tests.fakes.states import admit, done, grown, launch, node_id, reports, with_service, with_stack
from tests.node.state.tables.test_volume_moves import refusal
from tests.sim.state_wishes import Wisher
from tests.tiers import seeds

FIRST = Ring(bytes(32), bytes(32), bytes(32))
DEMOTED = FIRST.rotate(Random(1), 0, ends_sessions=True, after_demotion=True)


def cipher_of(ring):
    return TextCipher((ring.first, *ring.sealing), ring.workers_of)


OLD, NEW = cipher_of(FIRST), cipher_of(DEMOTED)


def sealed(state, command, cipher=OLD):
    return done(state, seal_command(cipher, state, command))


def opened(state, cipher=OLD):
    return OpenView().follow(state, cipher, ())


def texts_of(state):
    rows = (row for table in TEXT_TABLES for row in getattr(state, table).values())
    return [text for row in rows for text in private_texts(row) if needs_sealing(text)]


def resealed(state, cipher):
    for command in finish(resealing_steps(state, cipher)):
        state = done(state, c.decode_command(c.encode_command(command)))
    return state


@given(st.text() | st.text(min_size=1).map(lambda text: text * 4096) | st.just("a${secret:b}c${secret:d}"))
def test_text_opens_for_managers_and_the_workers_of_its_environment(text):
    box = NEW.seal(7, text)
    assert plain_length(box) == len(text)
    assert NEW.open(7, box) == cipher_of(DEMOTED.of_workers(7)).open(7, box) == text
    assert box == cipher_of(DEMOTED).seal(7, text)
    assert NEW.open(8, box) == OLD.open(7, box) == cipher_of(DEMOTED.of_workers(8)).open(7, box) == box


def test_texts_that_format_6_has_stored_still_open():
    ring = Ring(
        bytes(32),
        bytes(32),
        bytes(32),
        sealing=(bytes.fromhex("7bd5d47e446fcec2a3d811736110e5781bcccea696762e6116c6e9c92d99bf35"),),
    )
    short = "\x1e1\x1e21\x1e9eH>Tql{FfmzyL-k1NSsu_heu?ovSUgYtJgW7|!Ady+v=(R2\x1e${secret:db}"
    long = "\x1e0\x1e5000\x1eMBg<FO=z-dcqI7@XU>K#Cgy8;v=#*YpKqM`VE2g>Pu;T}kpT*1WuYm|\x1e"
    for cipher in map(cipher_of, (ring, ring.of_workers(5))):
        assert (cipher.open(5, short), cipher.open(5, long)) == ("pässword ${secret:db}", "x" * 5000)


def test_sealed_text_that_a_user_pastes_is_not_opened_for_them():
    box = OLD.seal(DEFAULT_ENVIRONMENT_ID, "canary")
    command = c.CreateStack(uuid="a", environment_id=DEFAULT_ENVIRONMENT_ID, name="a", variables={"A": box})
    assert opened(sealed(grown(1), command)).stacks[1].variables == {"A": box}


def test_each_table_and_command_with_texts_is_known():
    assert {table for table, kind in TABLES.items() if text_fields(kind)} == set(TEXT_TABLES)
    state = with_service(with_stack(grown(1)))
    fields = {"id": 1, "stack_id": 1, "environment_id": DEFAULT_ENVIRONMENT_ID, "node": node_id(1)}
    for kind in get_args(c.SingleCommand):
        if text_fields(kind) and kind is not c.RecordAudit:
            command = kind(**dict.fromkeys(kind.__struct_fields__) | {k: fields[k] for k in fields if hasattr(kind, k)})
            assert owner_of_command(state, command) == DEFAULT_ENVIRONMENT_ID, kind


def test_audit_entries_keep_their_limit_and_are_sealed_each_to_its_environment():
    entries = [
        AuditEntry(created=n, event="a", environment_id=each, request="x" * 2048) for n, each in enumerate((5, None))
    ]
    state = sealed(grown(1), c.RecordAudit(node=node_id(1), entries=tuple(entries)))
    rows = opened(state, cipher_of(FIRST.of_workers(5))).audit_log.values()
    assert [row.request == "x" * 2048 for row in rows] == [True, False]
    assert {row.request for row in opened(state).audit_log.values()} == {"x" * 2048}
    long = c.RecordAudit(node=node_id(1), entries=(AuditEntry(created=3, event="a", request="x" * 5000),))
    assert "2048" in refusal(state, seal_command(OLD, state, long))


def with_canaries(command, rng):
    """Give each launch config and stack of a command variables, some of which are equal to earlier ones."""
    if isinstance(command, c.CreateStack):
        return replace(command, variables={"A": "canary"}, docker_compose=f"canary: {rng.randrange(3)}")
    if getattr(command, "launch", None) is None:
        return command
    variables = {"PASSWORD": f"canary {rng.randrange(2)}", "EMPTY": "", "PGDATA": "/data"}
    return replace(command, launch=replace(command.launch, environment=command.launch.environment | variables))


@pytest.mark.parametrize("seed", seeds(3))
def test_sealed_state_decides_as_a_plain_one_and_opens_to_it(seed, monkeypatch):
    monkeypatch.setattr(text_resealer, "MAX_ROWS", 3)
    rng, view, cipher = Random(seed), OpenView(), OLD
    plain = stored = with_stack(grown(3))
    shown = view.follow(stored, cipher, ())
    for step in range(600):
        wish = with_canaries(Wisher(rng, plain, 3).draw(), rng)
        command = (
            c.Batch(commands=plan(plain, ClusterView(), step, rng) + tuple(reports(plain))) if step % 5 == 0 else wish
        )
        expected, got = apply(plain, command, at=step), apply(stored, seal_command(cipher, stored, command), at=step)
        assert [type(each) for each in got.results] == [type(each) for each in expected.results], command
        before, shown = shown, view.follow(got.state, cipher, got.changes)
        assert shown == expected.state, command
        same = (key for key, row in got.state.containers.items() if row is stored.containers.get(key))
        assert all(shown.containers[key] is before.containers[key] for key in same)
        plain, stored = expected.state, got.state
        if step == 300:
            stored, cipher, view = resealed(stored, NEW), NEW, OpenView()
            shown = view.follow(stored, cipher, ())
    assert {key_number(each) for each in texts_of(stored)} == {1}
    assert b"canary" in encode_state(plain)
    assert b"canary" not in encode_state(stored)


def test_plain_texts_of_any_size_are_sealed_without_an_event():
    files = {"docker_compose": "canary: a\n" * 90_000, "variables": {f"V{n}": f"canary {n}" * 400 for n in range(99)}}
    state = done(grown(1), c.CreateStack(uuid="a", environment_id=DEFAULT_ENVIRONMENT_ID, name="a", **files))
    state = with_service(state, launch=launch(environment={"A": "canary", "B": "${secret:b}"}))
    assert len(finish(resealing_steps(state, OLD))) > 1

    after = resealed(state, OLD)

    assert b"canary" not in encode_state(after)
    assert opened(after) == state
    assert finish(resealing_steps(after, OLD)) == []


def test_row_that_changes_while_it_is_resealed_keeps_the_change():
    made = c.CreateStack(uuid="a", environment_id=DEFAULT_ENVIRONMENT_ID, name="a", variables={"A": "1", "B": "2"})
    state = sealed(grown(1), made)
    (late,) = finish(resealing_steps(state, NEW))
    state = done(sealed(state, c.UpdateStack(id=1, variables={"A": "3"}), NEW), late)
    assert opened(state, NEW).stacks[1].variables == {"A": "3"}


def test_no_worker_joins_while_texts_are_plain():
    state = grown(1)
    state = replace(state, cluster=replace(state.cluster, resealing="plain"))
    worker = replace(admit(2), worker_keys=c.SealedRing(rotation=0, box=b"keys"))
    assert "sealing its variables" in refusal(state, worker)
    assert "rotated" in refusal(state, c.EndResealing(rotation=1))
    assert done(done(state, c.EndResealing(rotation=0)), worker).hosts[2].is_worker


def test_largest_deployment_of_short_variables_still_fits_an_entry():
    shared = launch(environment={f"SETTING_{number}": str(number) * 3 for number in range(400)})
    services = tuple(c.StackService(uuid=f"u{n}", name=f"s{n}", launch=shared) for n in range(100))
    made = c.CreateStack(uuid="a", environment_id=DEFAULT_ENVIRONMENT_ID, name="a", services=services)
    proposal = c.Proposal(id="a", at=1, command=seal_command(OLD, grown(1), made))
    assert len(c.encode_command(made)) < MAX_ENTRY_BYTES < len(c.encode_command(proposal.command))

    entry = c.encode_proposal(proposal)

    assert (len(entry) < MAX_ENTRY_BYTES, format_begun_by(entry)) == (True, 0)
    assert c.decode_proposal(entry) == proposal


def test_digest_of_a_launch_config_is_sealed_too():
    config = launch(labels={HASH_LABEL: "canary", "a": "b"})
    state = sealed(with_stack(grown(1)), c.CreateService(uuid="a", stack_id=1, name="a", launch=config))
    assert b"canary" not in encode_state(state)
    assert opened(state).services[1].launch == config


def test_containers_share_an_opened_launch_config_and_a_new_key_opens_nothing_again():
    made = c.CreateService(
        uuid="a", stack_id=1, name="a", scale=2, start_on_create=True, launch=launch(environment={"A": "b"})
    )
    state = sealed(with_stack(grown(1)), made)
    for _ in range(2):
        state = done(state, c.Batch(commands=plan(state, ClusterView(), 1000, Random(1))))
    view, state = OpenView(), decode_state(encode_state(state))
    first = view.follow(state, OLD, ())
    one, other = first.containers.values()
    assert one.launch is other.launch
    assert view.follow(state, NEW, ()).containers is first.containers
