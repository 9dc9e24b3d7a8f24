"""Passwords among a template's answers are nowhere in a real cluster, whatever becomes of the request."""

from pathlib import Path

from scripts.lightlib.cluster import LightCluster, eventually, run_node

API = "/v1/projects/1a5"
TEMPLATE = {
    "name": "wiki",
    "startOnCreate": True,
    "rancherCompose": ".catalog: {questions: [{variable: PASSWORD, type: password, max_length: 20}]}",
    "dockerCompose": """
services:
  db:
    image: db
    network_mode: none
    command: serve --password $PASSWORD
    environment: [PASSWORD]
    labels: {a: $PASSWORD}
    configs: [app]
configs:
  app: {content: password $PASSWORD}
""",
}
LISTS = ("environments", "services", "containers", "secrets", "auditlogs", "processinstances", "historyevents")


def test_password_is_in_no_state_log_or_answer(light: LightCluster, tmp_path: Path) -> None:
    first, second, _ = light.make(3)
    said: list[object] = []

    def send(path: str, password: str, status: int, **more: object) -> str:
        answer = second.ask("POST", f"{API}/{path}", TEMPLATE | {"environment": {"PASSWORD": password}} | more)
        assert answer.status == status, answer.body
        said.append(answer.body)
        return str(answer.body.get("id"))

    def states() -> list[str]:
        return [row["state"] for row in second.ask("GET", f"{API}/services").body["data"]]

    send("environments?dryRun=true", "canary-tried", 200)
    send("environments", "canary-that-is-far-too-long", 422)
    send("environments", "canary-refused", 422, dockerCompose="a: {image: $PASSWORD}")
    stack = "environments/" + send("environments", "canary-first", 201)
    send("environments", "canary-twice", 422)
    eventually(lambda: states() == ["active"], "the service runs")
    send(f"{stack}?action=upgrade", "canary-second", 202)
    eventually(lambda: states() == ["upgraded"], "the service is upgraded")
    eventually(lambda: "api.stack.upgrade" in str(first.ask("GET", f"{API}/auditlogs").body), "it is audited")
    export = second.ask("POST", f"{API}/{stack}?action=exportconfig", {}).body
    assert "$${secret:wiki.PASSWORD.2}" in export["dockerComposeConfig"]
    (exported := tmp_path / "docker-compose.yml").write_text(export["dockerComposeConfig"])
    ran = run_node("compose", "--url", first.url, "-p", "wiki", "-f", str(exported), "diff")
    assert ran.code == 0, ran.out + ran.err
    for name in LISTS:
        answer = first.ask("GET", f"{API}/{name}")
        assert answer.status == 200, name
        said.append(answer.body)
    ran = run_node("secret", "update", "wiki.PASSWORD.2", "--url", first.url, stdin="canary-third")
    assert "the containers of wiki/db keep the old value" in ran.out, ran.err
    assert "canary" not in str([said, export])
    for node in light.nodes:
        assert b"canary" not in b"".join(path.read_bytes() for path in node.data.rglob("*") if path.is_file())
        assert "canary" not in node.log()
