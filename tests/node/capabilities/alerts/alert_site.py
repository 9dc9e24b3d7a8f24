"""What tests of alerts share."""

from typing import Any

import trio

from node.capabilities.monitoring.plan.problems.problem import Problem, ProblemSubject
from node.commands import AddAlertReceiver
from node.model import CLUSTER_WIDE, AlertReceiver
from tests.fakes.replica import START, FakeReplica


class Lead(FakeReplica):
    """A leader whose time is trio's."""

    leads_currently = is_current = True

    def time_ms(self) -> int:
        self.now = START + int(1000 * trio.current_time())
        return self.now


def problem(key: str, **more: Any) -> Problem:
    subject = ProblemSubject("host", 1, "h1")
    usual: dict[str, Any] = {
        "kind": "alarm",
        "severity": "critical",
        "environment_id": 5,
        "what": f"{key} is wrong",
        "advice": "mend it",
    }
    return Problem(key=key, subject=subject, since=START, **usual | more)


def add_receiver(replica: FakeReplica, name: str, scope: int = CLUSTER_WIDE, **more: Any) -> AlertReceiver:
    command = AddAlertReceiver(uuid=f"{name:-<8}", name=name, scope=scope, format="json", target="t", **more)
    number = replica.apply(command).id
    return replica.state.alert_receivers[number]
