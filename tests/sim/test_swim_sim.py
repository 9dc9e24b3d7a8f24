"""Gossip groups in virtual time: who notices a death and when, who is never wrongly buried, what heals by itself."""

import subprocess
import sys
from pathlib import Path

import pytest

from protocol.swim import Address, MemberCleared, MemberRevived, MemberState, MemberUpdated, Meta
from tests.sim.swim_cluster import Host, SwimCluster

ROOT = Path(__file__).parents[2]


def settled(size: int, seed: int) -> SwimCluster:
    cluster = SwimCluster(size, seed)
    cluster.settle()
    return cluster


def is_dropped_everywhere(cluster: SwimCluster, victim: Host) -> bool:
    return all(victim.node not in host.swim.alive for host in cluster.hosts if host.is_up and host is not victim)


def play_everything(seed: int) -> SwimCluster:
    cluster = settled(7, seed)
    a, b, c = cluster.hosts[:3]
    cluster.network.loss = cluster.network.duplication = 0.1
    cluster.kill(a)
    cluster.run(3)
    cluster.pause(b)
    cluster.cut([c], cluster.hosts[4:], one_way=True)
    cluster.run(4)
    cluster.resume(b)
    cluster.heal()
    cluster.restart(a, Address("10.0.9.9", 7946))
    cluster.run(5)
    return cluster


@pytest.mark.parametrize(("size", "seed", "bound"), [(3, s, 4.5) for s in range(5)] + [(10, 5, 4.5), (50, 6, 5.0)])
def test_killed_host_is_dropped_everywhere_within_the_bound(size: int, seed: int, bound: float) -> None:
    cluster = settled(size, seed)
    cluster.run(cluster.rng.random() * 3)
    victim = cluster.rng.choice(cluster.hosts)
    cluster.kill(victim)
    assert cluster.run(bound, lambda: is_dropped_everywhere(cluster, victim))
    assert {node for _, _, node in cluster.deaths()} == {victim.node}


@pytest.mark.parametrize("seed", range(3))
def test_two_of_four_killed_together_are_dropped_though_few_are_left_to_confirm(seed: int) -> None:
    cluster = settled(4, seed)
    for victim in cluster.hosts[:2]:
        cluster.kill(victim)
    assert cluster.run(10, lambda: all(is_dropped_everywhere(cluster, victim) for victim in cluster.hosts[:2]))


@pytest.mark.parametrize(("size", "seed", "seconds"), [(3, 7, 600), (10, 8, 40), (20, 9, 12)])
def test_nobody_alive_is_buried_under_a_fifth_of_loss(size: int, seed: int, seconds: float) -> None:
    cluster = settled(size, seed)
    cluster.network.loss, cluster.network.delay = 0.2, (0.0005, 0.02)
    cluster.run(seconds)
    assert cluster.deaths() == []
    assert any(isinstance(event, MemberCleared) for _, _, event in cluster.history), "loss this high raises suspicions"


@pytest.mark.parametrize("seed", [10, 11])
def test_group_forms_under_a_fifth_of_loss(seed: int) -> None:
    cluster = SwimCluster(2, seed)
    cluster.network.loss = 0.2
    for number in range(2, 12):
        cluster.add(number)
    cluster.settle(30)


@pytest.mark.parametrize("seed", [12, 13])
def test_halves_that_buried_each_other_grow_together_after_the_heal(seed: int) -> None:
    cluster = settled(8, seed)
    left, right = cluster.hosts[:4], cluster.hosts[4:]
    cluster.cut(left, right)
    cluster.run(40)
    assert all(len(host.swim.alive) == 4 for host in cluster.hosts)
    healed_at = cluster.now
    cluster.heal()
    cluster.settle(20)
    sides = [{host.node for host in side} for side in (left, right)]
    for _, who, node in cluster.deaths(healed_at):
        assert node not in sides[who >= 4], "nobody is buried by its own side because the other held it dead"


@pytest.mark.parametrize("seed", [14, 15])
def test_host_that_only_sends_one_way_to_one_other_is_kept_by_indirect_probes(seed: int) -> None:
    cluster = settled(5, seed)
    cluster.cut([cluster.hosts[0]], [cluster.hosts[1]], one_way=True)
    cluster.run(60)
    assert cluster.deaths() == []


@pytest.mark.parametrize("seed", [16, 17])
def test_host_that_hears_nobody_takes_nobody_down_with_it(seed: int) -> None:
    cluster = settled(6, seed)
    deaf = cluster.hosts[0]
    cluster.cut(cluster.hosts[1:], [deaf], one_way=True)
    cluster.run(30)
    cluster.heal()
    cluster.settle(30)
    victims = {node for _, who, node in cluster.deaths() if who != deaf.number}
    assert victims <= {deaf.node}


@pytest.mark.parametrize("seed", [18, 19])
def test_paused_host_is_dropped_and_comes_back_burying_nobody(seed: int) -> None:
    cluster = settled(5, seed)
    sleeper = cluster.hosts[2]
    cluster.pause(sleeper)
    assert cluster.run(6, lambda: is_dropped_everywhere(cluster, sleeper))
    cluster.run(10)
    cluster.resume(sleeper)
    cluster.settle(5)
    assert {node for _, _, node in cluster.deaths()} == {sleeper.node}
    assert any(isinstance(event, MemberRevived) for _, _, event in cluster.history)


@pytest.mark.parametrize("seed", [20, 21])
def test_short_pause_costs_a_host_nothing(seed: int) -> None:
    cluster = settled(5, seed)
    for host in cluster.hosts[:3]:
        cluster.pause(host)
        cluster.run(1.2)
        cluster.resume(host)
        cluster.run(3)
    assert cluster.deaths() == []


@pytest.mark.parametrize("seed", [34, 35])
def test_starved_hosts_bury_nobody_who_is_well(seed: int) -> None:
    cluster = settled(8, seed)
    starved = cluster.hosts[:2]
    for _ in range(8):
        for host in starved:
            cluster.pause(host)
        cluster.run(2.5)
        for host in starved:
            cluster.resume(host)
        cluster.run(0.1)
    assert {node for _, _, node in cluster.deaths()} <= {host.node for host in starved}


@pytest.mark.parametrize("after", [0.5, 15.0])
def test_restarted_host_goes_on_under_its_identity_at_another_address(after: float) -> None:
    cluster = settled(4, seed=22)
    host = cluster.hosts[1]
    for turn in range(3):  # Others remember incarnations that the restarted host does not.
        host.swim.update_meta(Meta(f"name{turn}", host.address.ip, 7946, 8080), cluster.now)
        cluster.poke(host)
        cluster.run(1)
    cluster.kill(host)
    cluster.run(after)
    cluster.restart(host, Address("10.9.9.9", 7946))
    cluster.settle(10)
    cluster.run(5)
    for other in cluster.hosts:
        assert other.swim.members[host.node].address == Address("10.9.9.9", 7946)
        assert len(other.swim.members) == 4
    assert host.swim.incarnation > 0


def test_address_change_without_restart_is_told_to_everybody() -> None:
    cluster = settled(5, seed=23)
    host = cluster.hosts[3]
    cluster.move(host, Address("10.8.8.8", 7946))
    cluster.run(5)
    told = {who for _, who, event in cluster.history if isinstance(event, MemberUpdated)}
    assert told == {0, 1, 2, 4}
    assert cluster.deaths() == []


def test_leaving_host_is_known_to_have_left_rather_than_died() -> None:
    cluster = settled(5, seed=24)
    leaver = cluster.hosts[4]
    leaver.swim.leave(cluster.now)
    cluster.poke(leaver)
    assert cluster.run(3, lambda: leaver.swim.has_left)
    cluster.kill(leaver)
    cluster.run(20)
    assert {host.swim.members[leaver.node].state for host in cluster.hosts[:4]} == {MemberState.LEFT}
    assert cluster.deaths() == []


def test_host_that_left_is_welcome_again() -> None:
    cluster = settled(3, seed=25)
    host = cluster.hosts[2]
    host.swim.leave(cluster.now)
    cluster.poke(host)
    cluster.run(3)
    cluster.kill(host)
    cluster.restart(host)
    cluster.settle(10)


@pytest.mark.parametrize("seed", [26, 27])
def test_same_seed_gives_the_same_trace(seed: int) -> None:
    assert play_everything(seed).trace_hash() == play_everything(seed).trace_hash()


@pytest.mark.tier(2)
def test_same_seed_gives_the_same_trace_in_another_process() -> None:
    code = "from tests.sim.test_swim_sim import play_everything; print(play_everything(28).trace_hash())"
    env = {"PYTHONHASHSEED": "1234", "PYTHONPATH": str(ROOT)}
    other = subprocess.run([sys.executable, "-c", code], env=env, cwd=ROOT, capture_output=True, text=True, check=True)
    assert other.stdout.strip() == play_everything(28).trace_hash()


@pytest.mark.parametrize("seed", range(29, 34))
def test_group_converges_after_a_random_run_of_faults(seed: int) -> None:
    cluster = settled(6, seed)
    rng = cluster.rng
    cluster.network.loss, cluster.network.duplication, cluster.network.delay = 0.1, 0.1, (0.0005, 0.05)
    for turn in range(12):
        host = rng.choice(cluster.hosts)
        match rng.randrange(5):
            case 0 if host.is_up:
                cluster.kill(host)
            case 1 if not host.is_up:
                cluster.restart(host, Address(f"10.7.{seed % 250}.{turn + 1}", 7946))
            case 2 if host.is_up and not host.is_paused:
                cluster.pause(host)
            case 3:
                rest = [other for other in cluster.hosts if other is not host]
                cluster.cut([host], rest, one_way=rng.random() < 0.5)
            case _:
                cluster.heal()
        cluster.run(rng.random() * 8)
    cluster.end_faults()
    cluster.settle(90)
