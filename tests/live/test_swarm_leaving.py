"""A real Docker leaves its swarm, although a task takes longer to stop than Docker waits for that."""

import pytest

from node.capabilities.orchestrators.swarm.docker_api import DockerSwarm
from tests.live.engine_lab import HOST, client_of, one_host
from tests.live.test_swarm_stacks import docker

pytestmark = pytest.mark.tier(4)

STALL_TASK = """
task=$(docker ps -q --no-trunc)
shim=$(ps -o ppid= -p "$(docker inspect -f '{{.State.Pid}}' "$task")")
ps -ww -o args= -p $shim | grep -q "containerd-shim.* $task"
kill -STOP $shim
(sleep 22; kill -CONT $shim) >/dev/null 2>&1 &
"""
"""Suspends the shim of the only task for longer than the 15 s for which Docker waits."""


async def test_leaving_waits_for_a_task_that_stops_slowly() -> None:
    with one_host("swarm-leaving", "trixie") as lab:
        docker(lab, "swarm", "init", "--advertise-addr", "127.0.0.1")
        docker(lab, "service", "create", "--no-resolve-image", "busybox", "sleep", "600")
        async with client_of(lab) as engine:
            swarm = DockerSwarm(engine.connect)
            lab.exec(HOST, ["sh", "-ec", STALL_TASK])
            await swarm.leave()
            assert ((await swarm.local()).state, docker(lab, "ps", "-q")) == ("inactive", "")
