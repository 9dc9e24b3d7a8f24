"""What a subscriber hears of the cluster itself, while daemons die and come back."""

import json
import signal
import time
from collections.abc import Iterator
from contextlib import closing
from typing import Any

from node.cli.reach import Target
from node.cli.sockets import ClientSocket, connect
from scripts.lightlib.cluster import LightCluster

PATIENCE = 60.0
FOLLOW = "/v1/projects/1a5/subscribe?eventNames=resource.change&resourceTypes=environment&corral=1"


def frames_of(socket: ClientSocket) -> Iterator[dict[str, Any]]:
    """Yield what a subscriber hears; TimeoutError if that takes too long."""
    give_up_at = time.monotonic() + PATIENCE
    while True:
        yield json.loads(socket.receive(give_up_at - time.monotonic()))


def test_killed_leader_and_the_next_one_are_told_at_once(light: LightCluster) -> None:
    light.make(3)
    leader = light.leader()
    asked, third = (node for node in light.nodes if node is not leader)
    assert third.process is not None
    with closing(connect(Target(asked.url), FOLLOW)) as socket:
        frames = frames_of(socket)
        first = next(frames)
        assert (first["name"], first["leader"], first["node"]) == ("ping", leader.name, asked.name)
        assert first["staleSince"] is None

        third.process.send_signal(signal.SIGSTOP)  # Or the election may be over before the next frame is made.
        try:
            light.kill(leader)
            lost = next(frame for frame in frames if frame["leader"] != leader.name)
        finally:
            third.process.send_signal(signal.SIGCONT)
        assert lost["leader"] is None
        assert first["time"] < lost["staleSince"] <= lost["time"]
        found = next(frame for frame in frames if frame["leader"] is not None)
        assert found["leader"] in {node.name for node in light.nodes if node is not leader}
        assert found["staleSince"] is None

        made = asked.ask("POST", "/v1/projects/1a5/environments", {"name": "after"})
        changed = next(frame for frame in frames if frame["name"] == "resource.change")
        assert changed["resourceId"] == made.body["id"]
        assert changed["index"] > found["index"]
        assert next(frame for frame in frames if frame["name"] == "ping")["index"] >= changed["index"]
