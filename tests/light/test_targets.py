"""External services and selectors in running daemons: planned, upgraded, and answered by the DNS server."""

from scripts.lightlib.cluster import LightCluster, eventually, run_node


def test_names_lead_to_external_targets_and_adopted_containers(light: LightCluster) -> None:
    (node,) = light.make(1)

    def corral(line: str, *, may_fail: bool = False) -> str:
        ran = run_node(*line.split(), "--socket", str(node.run / "api.sock"))
        assert ran.code == 0 or may_fail, ran.err
        return ran.out

    def answers(question: str, wanted: str) -> None:
        eventually(lambda: wanted in corral(f"dns lookup {question} --from shop_web_1", may_fail=True), question)

    everywhere = "--label io.rancher.scheduler.global=true"
    corral("service create shop/web nginx --create-stack --label role=worker --selector-link tier=db")
    corral("service create data/all rancher/none --create-stack --global --selector-container role=worker")
    corral(f"service external data/old 192.0.2.7 {everywhere}")
    corral("service external data/db old.data.rancher.internal --label tier=db")
    answers("all.data", node.ask("GET", "/v1/containers/1i1").body["primaryIpAddress"])
    answers("db", "old.data.rancher.internal., 192.0.2.7")
    corral("service update data/db --external db.example.com")
    answers("db --type CNAME", "db.example.com")
    corral("service upgrade data/old --label tier=db --finish")
    answers("old", "192.0.2.7")
    corral("service rm data/all --yes")
    rows = node.ask("GET", "/v1/containers").body["data"]
    assert [(row["name"], row["state"]) for row in rows] == [("shop_web_1", "running")]
