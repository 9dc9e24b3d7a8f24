"""What a host does next in an upgrade of Corral itself.  Pure."""

from typing import Literal

from node.model import ClusterUpgrade

UpgradeStep = Literal["rest", "tidy", "decline", "confirm", "fail", "install", "restart"]
"""A host's next action in an upgrade. A successful upgrade goes through `install`, `restart`, `confirm` and `tidy`.

- `install`: install the target release beside the running release.
- `restart`: restart the daemon with the target release, once it is this host's turn.
- `confirm`: report to the cluster that this host runs the target release.
- `tidy`: delete old releases and the upgrade's marker files, once the upgrade is over.
- `decline`: report, instead of installing, that this host cannot upgrade itself.
- `fail`: report, instead of confirming, that this host does not run the target release despite the restart.
- `rest`: do nothing for now.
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
    if status == "restarting" and upgrade.is_moving:
        return "restart"
    if not upgrade.is_open:
        # A host that has missed a rollback still needs its previous release.
        return "rest" if upgrade.is_rollback and status != "done" else "tidy"
    if status != "waiting" or not upgrade.is_moving:
        return "rest"
    if not is_managed:
        return "decline"
    return "confirm" if runs_target else "install"
