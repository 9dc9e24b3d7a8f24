"""Step 18 of the walk-through: a domain, its certificate from an ACME server, and an upgrade under load."""

import functools
import re
import signal

from scripts.demolib.stage import Stage
from scripts.demolib.upgrades import NEW_IMAGE, OLD_IMAGE
from scripts.demolib.worlds import lab_cluster
from scripts.lablib.pebble import Pebble, pebble_in_lab

NAME, SERVICE = "www.example.com", "site/web"
SERVERS, VISITOR = ("h1", "h2"), "h3"
"""The hosts of dev, and the host of test, which stands for the internet."""
ROOT = "/run/pebble-root.pem"
CURL = f"curl -sS --cacert {ROOT}"
LOAD = f"wrk -t1 -c8 -d10m --timeout 10s https://{NAME}/"


def _pebble(stage: Stage) -> Pebble:
    """Start the ACME server; it and its DNS stay until the step ends."""
    lab = lab_cluster(stage).lab
    stage.say(f"pebble stands in for Let's Encrypt, and DNS has the addresses of {' and '.join(SERVERS)} for {NAME}")
    pebble = stage.props.enter_context(pebble_in_lab(lab))
    pebble.point(NAME, [lab.address(host) for host in SERVERS])
    lab.exec("h1", ["tee", "/run/pebble.pem"], input=pebble.settings["acme.ca"])
    lab.exec(VISITOR, ["tee", ROOT], input=pebble.root())
    return pebble


def publish(stage: Stage) -> None:
    """One line, and the certificate comes by itself."""
    cluster, pebble = lab_cluster(stage), _pebble(stage)
    said = stage.run(VISITOR, f"getent hosts {NAME}")
    stage.expect("the name has two addresses", len(said.splitlines()) == len(SERVERS))
    stage.run("h1", "node setting set acme.ca --file /run/pebble.pem")
    stage.run("h1", f"node setting set acme.directory {pebble.settings['acme.directory']}")
    stage.run("h1", f"node service create {SERVICE} {OLD_IMAGE} --create-stack --scale 2 --domain {NAME}:80")
    stage.until(
        "the certificate is issued",
        lambda: [row["certificateState"] for row in cluster.rows("h1", "domains")] == ["issued"],
    )
    stage.run("h1", "node domain ls")
    stage.expect("it was ordered once", pebble.orders() == 1)


def _answers(stage: Stage, line: str) -> bool:
    return "nginx" in stage.world.run(VISITOR, line, 30).stdout


def visit_every_host(stage: Stage) -> None:
    """Whichever address a client takes."""
    certificates = set()
    for host in SERVERS:
        address = lab_cluster(stage).lab.address(host)
        line = f"{CURL} --resolve {NAME}:443:{address} https://{NAME}/"
        stage.until(f"{host} serves the site, and curl trusts it", functools.partial(_answers, stage, line))
        stage.run(VISITOR, line)
        fetch = f"openssl s_client -connect {address}:443 -servername {NAME} 2>/dev/null"
        certificates.add(stage.run(VISITOR, f"{fetch} | openssl x509 -noout -issuer -serial"))
    stage.expect("both have the same certificate", len(certificates) == 1)
    said = stage.run(VISITOR, f"curl -sSI http://{NAME}/cart")
    stage.expect("plain HTTP is redirected", f"location: https://{NAME}/cart" in said.lower())


def upgrade_under_load(stage: Stage) -> None:
    """Requests without a pause, from before the upgrade until after it."""
    stage.say(f"from here on {VISITOR} runs: {LOAD}")
    load = lab_cluster(stage).lab.spawn(VISITOR, LOAD.split())
    stage.props.callback(load.kill)
    stage.run("h1", f"node service upgrade {SERVICE} {NEW_IMAGE} --start-first --finish")
    stage.expect("the site has the new image", NEW_IMAGE in stage.run(VISITOR, f"{CURL} https://{NAME}/"))
    load.send_signal(signal.SIGINT)
    load.wait(30)
    said = load.output()
    stage.show(said)
    sent = re.search(r"([1-9]\d*) requests in", said)
    # wrk has these lines only if something has failed.
    is_clean = sent and "Socket errors" not in said and "Non-2xx" not in said
    stage.expect(f"none of {sent[1] if sent else 'its'} requests failed", is_clean)
