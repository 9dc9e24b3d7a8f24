"""Step 21 of the walk-through: two of the three voters are lost for good, and the third goes on."""

from scripts.demolib.acts import NGINX_1, NGINX_2, place_of
from scripts.demolib.cluster import CLUSTER
from scripts.demolib.site import SERVICE
from scripts.demolib.stage import Stage
from scripts.demolib.watch import watching
from scripts.demolib.worlds import lab_cluster

LEFT, LOST = "h1", ("h2", "h3")
WITNESS = "witness"


def lose_the_majority(stage: Stage) -> None:
    """Two hosts lose their power."""
    cluster = lab_cluster(stage)
    stage.run(LEFT, f"node container create {WITNESS} corral-test/glibc --host {LEFT}")
    target = next(name for name in (NGINX_1, NGINX_2) if place_of(stage, name) == LEFT)
    stage.notes["target"] = target
    stage.say(f"{' and '.join(LOST)} lose their power, for good")
    for host in LOST:
        cluster.lab.kill(host)
    stage.until("the status says what to do", lambda: "node recover" in cluster.node(LEFT, "status"))
    stage.run(LEFT, "node status")


def recover(stage: Stage) -> None:
    """The commands of docs/guides/recovery.md, while a container watches another."""
    cluster, target = lab_cluster(stage), stage.notes["target"]
    stage.until("gossip has given both up", lambda: cluster.node(LEFT, "recover", "--dry-run", check=False) or None)
    stage.say(f"from here on {WITNESS} looks up and pings {target} again and again")
    with watching(cluster, LEFT, WITNESS, target) as seen:
        stage.run(LEFT, f"node recover --confirm {stage.world.api(LEFT, 'GET', CLUSTER).body['uuid'][:12]}")
        stage.run(LEFT, "node stack create made-after-the-worst-day --environment dev")
        stage.expect(f"{LEFT} takes changes again", True)
    stage.expect(f"none of {len(seen.words)} DNS queries and pings failed meanwhile", not seen.failures)


def serve_again(stage: Stage) -> None:
    """The site of step 18 had one of its containers on a lost host."""
    line = f"docker ps -q --filter label=io.rancher.stack_service.name={SERVICE}"
    stage.run(LEFT, "node host ls")
    try:
        stage.until(
            f"{LEFT} runs both containers of the site", lambda: len(stage.world.run(LEFT, line, 30).stdout.split()) == 2
        )
    finally:
        stage.run(LEFT, "node service ls --environment dev")
    stage.say("a service that publishes a port has room for one container on each host, so its second one waits")
