"""`scripts/demo --orchestration`: the walk-through of Swarm and of Kubernetes, with their own clients.

h1 starts the cluster and stays in the first environment; people type there.  The three other hosts join `prod`.
"""

import json
from dataclasses import dataclass

from scripts.demolib.cluster import OWN_CA
from scripts.demolib.people import ADMIN, PASSWORD
from scripts.demolib.stage import Act, Stage, Step
from scripts.demolib.worlds import lab_cluster

DESK, HOSTS = "h1", ("h2", "h3", "h4")
PORT = 30080
SLOW = 600.0

STACK = f"""\
version: "3.8"
services:
  web:
    image: nginx:1.9-alpine
    ports: [{{target: 80, published: {PORT}, mode: host}}]
    deploy: {{replicas: 1, endpoint_mode: dnsrr}}
"""
"""Without the routing mesh, for which a kernel needs IPVS."""
DEPLOYMENT = f"""\
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec: {{containers: [{{name: web, image: "nginx:1.9-alpine"}}]}}
---
apiVersion: v1
kind: Service
metadata: {{name: web}}
spec: {{type: NodePort, selector: {{app: web}}, ports: [{{port: 80, nodePort: {PORT}}}]}}
"""
_ETCD_LEADS = """
cd /var/lib/corral/orchestrator/pki/corral
curl -sSm 5 --cacert etcd-ca.crt --cert etcd-client.pem -d {} https://127.0.0.1:2379/v3/maintenance/status |
    grep -Eq '"member_id":"([0-9]+)".*"leader":"\\1"'
"""
_TRACES = "ps ax -o comm | grep -E 'kube|etcd|coredns|nginx'; ip -o link | grep -E 'corral|gwbridge'; docker ps -q"


@dataclass(frozen=True, slots=True, kw_only=True)
class Tour:
    """One orchestrator's words for the same day; the methods are the acts."""

    name: str
    client: str
    """Takes `--context`."""
    access: str
    """Corral's command that gives the client a context."""
    nodes: str
    file: str
    deploy: str
    listing: str
    scale: str
    remove: str
    refusal: str
    later: str
    ready: str
    """Prints how many of the service `NAME` run."""
    leads: str
    """Succeeds on the leading control host."""

    def steps(self) -> tuple[Step, ...]:
        """Return the walk-through."""
        acts = (
            ("An environment", "it is created with its orchestration", self.create),
            ("Hosts", "three hosts join, and all become control hosts", self.join),
            ("The client", f"{self.client} gets a context with a key of Corral's", self.connect),
            ("Deploy and reach", "nginx serves its page", self.deploy_web),
            ("Scale", "three run", self.scale_web),
            ("Roles", "a readonly member looks, and is refused the rest", self.be_refused),
            ("The leading control host dies", "the others take a deployment", self.lose_the_leader),
            ("A host leaves", "nothing is left on it", self.remove_a_host),
        )
        return tuple(Step(at, title, (Act(what, play),)) for at, (title, what, play) in enumerate(acts, 1))

    def create(self, stage: Stage) -> None:
        stage.launch(DESK, "node start")
        stage.run(DESK, f"node env create prod --orchestration {self.name}")
        stage.run(DESK, "node env use prod")
        stage.expect(f"prod uses {self.name}", self.name in stage.run(DESK, "node env ls"))

    def join(self, stage: Stage) -> None:
        token = stage.run(DESK, "node token create -q").strip()
        for host in HOSTS:
            stage.launch(host, f"node join {DESK} --token {token}", first=False)
        stage.run(DESK, f"node {self.name} status", code=None)
        self._wait_for_control(stage)

    def connect(self, stage: Stage) -> None:
        stage.say(f"{DESK} is no host of prod: any host of the cluster passes the client's requests on")
        stage.run(DESK, f"node {self.name} {self.access} --install")
        stage.expect("it lists three nodes", len(stage.run(DESK, self._line(self.nodes)).splitlines()) == 1 + 3)

    def deploy_web(self, stage: Stage) -> None:
        stage.run(DESK, f"{self._line(self.deploy)} <<END\n{self.file}END")
        self._wait_for(stage, "web", 1)
        host = stage.until("its port answers", lambda: next(iter(_serving(stage)), None), timeout=SLOW)
        stage.expect("it is nginx", "nginx" in stage.run(DESK, f"curl -sS http://{host}:{PORT}/"))

    def scale_web(self, stage: Stage) -> None:
        stage.run(DESK, self._line(self.scale))
        self._wait_for(stage, "web", 3)
        stage.run(DESK, self._line(self.listing))
        stage.until("every host serves the page", lambda: _serving(stage) == [*HOSTS], timeout=SLOW)

    def be_refused(self, stage: Stage) -> None:
        stage.run(DESK, f"echo '{PASSWORD}' | node access-control enable local --username {ADMIN} --password-stdin")
        stage.run(DESK, "echo 'pw of carol' | node account create carol --password-stdin")
        stage.run(DESK, "node env update prod --host-privileges --yes")
        stage.run(DESK, "node env add-member prod carol --role readonly")
        home = "HOME=/run/carol"
        stage.run(DESK, f"{home} node ctx add office --url {stage.world.url(DESK)}")
        stage.run(DESK, f"echo 'pw of carol' | {home} node login carol --password-stdin --context office {OWN_CA}")
        stage.run(DESK, f"{home} node {self.name} {self.access} --install --context office --env prod")
        stage.expect("carol sees what runs", "web" in stage.run(DESK, f"{home} {self._line(self.listing)}"))
        said = stage.run(DESK, f"{home} {self._line(self.remove)} 2>&1", code=1)
        stage.expect("and may not remove it", self.refusal in said)

    def lose_the_leader(self, stage: Stage) -> None:
        def leading() -> str | None:
            return next((host for host in HOSTS if stage.world.run(host, self.leads, SLOW).returncode == 0), None)

        cluster, dead = lab_cluster(stage), stage.until("one control host leads", leading)
        stage.say(f"{dead} leads, and loses its power")
        cluster.lab.kill(dead)
        stage.until("Corral has noticed", lambda: "reconnecting" in cluster.node(DESK, "host", "ls"), timeout=SLOW)
        stage.until("the others have a leader", lambda: self._ask(stage, self.nodes) or None, timeout=SLOW)
        stage.run(DESK, self._line(self.later))
        self._wait_for(stage, "later", 2)
        stage.run(DESK, self._line(self.nodes))
        stage.say(f"{dead} has power again")
        cluster.lab.start(dead)
        stage.launch(dead, "node start")
        self._wait_for_control(stage)

    def remove_a_host(self, stage: Stage) -> None:
        host, lab = HOSTS[-1], lab_cluster(stage).lab
        stage.run(host, "node leave --yes", timeout=SLOW)
        stage.until("its daemon has ended", lambda: not lab.daemons(host))
        stage.expect("no program, interface or container is left", stage.run(host, _TRACES) == "")
        stage.until("two nodes are left", lambda: len(self._ask(stage, self.nodes).splitlines()) == 1 + 2, timeout=SLOW)
        stage.run(DESK, self._line(self.nodes))
        stage.until("both serve the page", lambda: _serving(stage) == [*HOSTS[:-1]], timeout=SLOW)

    def _line(self, words: str) -> str:
        return f"{self.client} --context corral-prod {words}"

    def _ask(self, stage: Stage, words: str) -> str:
        return stage.world.run(DESK, f"timeout 20 {self._line(words)}", SLOW).stdout

    def _wait_for(self, stage: Stage, service: str, count: int) -> None:
        def runs() -> bool:
            return self._ask(stage, self.ready.replace("NAME", service)).partition("/")[0] == str(count)

        stage.until(f"{service} runs {count} of {count}", runs, timeout=SLOW)

    def _wait_for_control(self, stage: Stage) -> None:
        def is_whole() -> bool:
            rows = json.loads(lab_cluster(stage).node(DESK, self.name, "status", "--json", check=False) or "[]")
            return [(row["control"], row["phase"]) for row in rows] == [(True, "ready")] * len(HOSTS)

        stage.until("three control hosts are ready", is_whole, timeout=SLOW)
        stage.run(DESK, f"node {self.name} status --wait", timeout=SLOW)


def _serving(stage: Stage) -> list[str]:
    return [host for host in HOSTS if "nginx" in stage.world.run(DESK, f"curl -sm 2 {host}:{PORT}", SLOW).stdout]


TOURS = {
    "swarm": Tour(
        name="swarm",
        client="docker",
        access="context",
        nodes="node ls",
        file=STACK,
        deploy="stack deploy --resolve-image never -c - shop",
        listing="service ps shop_web",
        scale="service scale --detach shop_web=3",
        remove="service rm shop_web",
        refusal="your role only reads",
        later="service create --detach --no-resolve-image --name shop_later --replicas 2 nginx:1.9-alpine",
        ready="service ls --filter name=shop_NAME --format '{{.Replicas}}'",
        leads="docker node inspect self --format '{{.ManagerStatus.Leader}}' | grep -q true",
    ),
    "kubernetes": Tour(
        name="kubernetes",
        client="kubectl",
        access="config",
        nodes="get nodes --label-columns corral.host",
        file=DEPLOYMENT,
        deploy="apply -f -",
        listing="get pods -o wide",
        scale="scale deployment web --replicas 3",
        remove="delete deployment web",
        refusal="Forbidden",
        later="create deployment later --image nginx:1.9-alpine --replicas 2",
        ready="get deployment NAME -o 'jsonpath={.status.readyReplicas}'",
        leads=_ETCD_LEADS,
    ),
}
