"""What a host does next in an upgrade of Corral itself.  Pure."""

from typing import Literal

from node.model import ClusterUpgrade

UpgradeStep = Literal["rest", "tidy", "decline", "confirm", "fail", "install", "restart"]
"""A host's next action.

`rest`: do nothing. `install`: install the target release. `restart`: restart the daemon into it. `tidy`: delete the
files that only the upgrade needed. The others report to the cluster that the host cannot upgrade itself (`decline`),
runs the target release (`confirm`), or does not run it despite a restart (`fail`).
"""


def plan_own_upgrade(
    upgrade: ClusterUpgrade, host_id: int, *, is_managed: bool, runs_target: bool, was_tried: bool
) -> UpgradeStep:
    """Return the next action of this host, `host_id`, in the cluster-wide `upgrade`.

    `is_managed` says that Corral's installer has set up this host, so it can upgrade itself. `runs_target` says that
    the daemon already runs the target release, and `was_tried` that it has restarted for this upgrade before.
    """
    status = upgrade.of_host(host_id).status
    if status == "restarting" and runs_target:
        return "confirm"
    if status == "restarting" and was_tried:
        return "fail"
    if status == "restarting" and upgrade.is_moving and upgrade.turn == host_id:
        return "restart"
    if not upgrade.is_open:
        # A host that has missed a rollback still needs its previous release.
        return "rest" if upgrade.is_rollback and status != "done" else "tidy"
    if status != "waiting" or not upgrade.is_moving:
        return "rest"
    if not is_managed:
        return "decline"
    return "confirm" if runs_target else "install"
