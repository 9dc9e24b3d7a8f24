"""`node debug bundle` and `node doctor` on running daemons, with a canary wherever a user can put a secret."""

import base64
import hashlib
import json
import zipfile
from pathlib import Path
from typing import Any

from scripts.lightlib.cluster import LightCluster, LightNode, eventually, run_node

CANARY = "canary7f3a9c51e2"
NUMBER = 731942865017
PROJECT = "/v1/projects/1a5"


def forms(secret: str) -> set[bytes]:
    """Return the secret as text, hex and hash, and in base64 at each of the three offsets."""
    raw = secret.encode()
    found = {raw, raw.hex().encode(), raw.hex().upper().encode()}
    digest = hashlib.sha256(raw).digest()
    found |= {digest.hex().encode(), base64.b64encode(digest)[:40]}
    for encode in (base64.b64encode, base64.urlsafe_b64encode):
        found |= {encode(bytes(offset) + raw)[4:-4] for offset in range(3)}
    return found


def plant(node: LightNode, folder: Path) -> list[str]:
    """Return the canaries, and the secrets that the cluster has made."""

    def post(path: str, body: dict[str, Any], method: str = "POST") -> Any:
        answer = node.ask(method, path, body)
        assert answer.status < 300, (path, answer.body)
        return answer.body

    pair, said = {CANARY: CANARY}, {"description": CANARY}
    launch = {
        "imageUuid": "docker:nginx",
        **dict.fromkeys(("environment", "labels"), pair),
        **dict.fromkeys(("command", "entryPoint"), (CANARY,)),
        **dict.fromkeys(("user", "hostname"), CANARY),
        "workingDir": f"/{CANARY}",
        "dataVolumes": [f"/{CANARY}:/data"],
        "logConfig": {"driver": "splunk", "config": pair},
        "healthCheck": {"port": 80, "requestLine": f"GET /?key={CANARY} HTTP/1.0"},
    }
    compose = f"db:\n  image: redis\n  command: {CANARY}\n"
    files = {"dockerCompose": compose, "rancherCompose": f"# {CANARY}\n", "environment": pair}
    stack = post(f"{PROJECT}/environments", {"name": "shop", **files, **said})["id"]
    own = {"environmentId": stack, "startOnCreate": True, **said}
    metadata = {**pair, "pin": NUMBER}
    post(f"{PROJECT}/services", {"name": "web", "launchConfig": launch, "metadata": metadata, **own})
    custom = {"haproxyConfig": {"defaults": f"stats auth admin:{CANARY}"}}
    post(
        f"{PROJECT}/loadbalancerservices",
        {"name": "lb", "launchConfig": {"ports": ["80"]}, "loadBalancerConfig": custom, **own},
    )
    post(f"{PROJECT}/hosts/1h1", {"labels": pair, **said}, "PUT")
    post(f"{PROJECT}/secrets", {"name": "key", "value": base64.b64encode(CANARY.encode()).decode(), **said})
    registry = post(f"{PROJECT}/registries", {"serverAddress": "registry.example"})["id"]
    login = {"publicValue": CANARY, "secretValue": CANARY, "email": f"{CANARY}@example.com"}
    post(f"{PROJECT}/registrycredentials", {"registryId": registry, **login})
    post(f"{PROJECT}/backuprepositories", {"location": str(folder / CANARY), "password": CANARY})
    receiver = post("/v1/alertreceivers", {"name": "chat", "url": f"http://127.0.0.1:9/{CANARY}"})
    node.ask("POST", f"/v1/alertreceivers/{receiver['id']}?action=test")
    post("/v1/alertsilences", {"seconds": 60, **said})
    post("/v1/userpreferences", {"name": CANARY, "value": CANARY})
    node.ask("POST", "/v1/catalogsources", {"name": "own", "url": f"https://127.0.0.1:9/{CANARY}", "password": CANARY})
    hook = post(f"{PROJECT}/webhooks", {"environmentId": stack})["url"]
    key = post(f"{PROJECT}/apikeys", said)["secretValue"]
    token = post(f"{PROJECT}/registrationtokens", {})["token"]
    eventually(lambda: node.ask("GET", f"{PROJECT}/containers?name=shop_web_1").body["data"], "a container")
    post("/v1/localauthconfigs", {"enabled": True, "username": "ada", "password": CANARY, "name": "Ada"})
    return [CANARY, str(NUMBER), hook[-20:], key, token[-20:]]


def test_bundle_has_all_hosts_and_no_canary(light: LightCluster, tmp_path: Path) -> None:
    first, second = light.found(), light.join()
    secrets, file, there = plant(first, tmp_path), tmp_path / "all.zip", ("--socket", str(first.run / "api.sock"))
    assert first.ask("POST", "/v1/clusters/cluster?action=debugbundle").status == 401
    ran = run_node("debug", "bundle", str(file), *there)
    assert ran.code == 0, ran.err
    assert file.stat().st_mode & 0o777 == 0o600
    with zipfile.ZipFile(file) as archive:
        files = {name: archive.read(name) for name in archive.namelist()}
    wanted = {form for secret in secrets for form in forms(secret)}
    assert [(name, form) for name, content in files.items() for form in wanted if form in content] == []
    assert b'"name":"shop_web_1"' in files["state.jsonl"]
    assert b"peer port UDP" in files["doctor.jsonl"]
    for host in ("h1-1h1", "h2-1h2"):
        assert b" INFO " in files[f"hosts/{host}/daemon.log"]
        assert b"corral_build_info" in files[f"hosts/{host}/metrics.txt"]
        assert json.loads(files[f"hosts/{host}/view.json"])["raft"]["leader"]

    before = file.read_bytes()
    assert "never overwritten" in run_node("debug", "bundle", str(file), *there).err
    assert file.read_bytes() == before

    light.kill(first)
    there = ("--socket", str(second.run / "api.sock"))
    assert "h1 is missing" in run_node("debug", "bundle", str(tmp_path / "half.zip"), *there).out
    ran = run_node("doctor", "--json", *there)
    assert ran.code == 1
    assert len([row for row in json.loads(ran.out) if row["level"] == "fail" and "h1" in row["where"]]) == 1
