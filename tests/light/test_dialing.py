"""A daemon with `--engine memory` sends nothing to the addresses of containers and of the overlay."""

from scripts.lightlib.cluster import LightCluster, eventually, run_node

PROJECT = "/v1/projects/1a5"
REFUSAL = "the memory engine dials only loopback addresses"


def test_health_checks_lookups_and_the_doctor_dial_only_loopback(light: LightCluster) -> None:
    node = light.found()
    light.stop(node)
    light.launch(node, ["start", *node.place_flags()[:-1], f"192.0.2.1:{node.dns_port}"])
    light.wait_active(node)
    stack = node.ask("POST", f"{PROJECT}/environments", {"name": "shop"}).body["id"]
    check = {"port": 80, "strategy": "none", "unhealthyThreshold": 1, "initializingTimeout": 1000}
    check["requestLine"] = "GET / HTTP/1.0"
    launch = {"imageUuid": "docker:nginx", "healthCheck": check}
    service = {"name": "web", "environmentId": stack, "startOnCreate": True, "launchConfig": launch}
    assert node.ask("POST", f"{PROJECT}/services", service).status == 201

    eventually(lambda: REFUSAL in str(node.ask("GET", f"{PROJECT}/services").body), "the health check is refused")
    for words in (("dns", "lookup", "web", "--from", "shop_web_1"), ("doctor",)):
        ran = run_node(*words, "--socket", str(node.run / "api.sock"))
        assert REFUSAL in " ".join((ran.out + ran.err).split())
