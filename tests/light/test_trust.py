"""Who may bring a machine into the cluster: administrators only, and only for as long as they are some."""

from typing import Any

from scripts.lightlib.cluster import LightCluster, LightNode
from tests.light.conftest import says
from tests.light.test_access import ENABLE, ask
from tests.light.test_joining import join


def log_in(node: LightNode, login: str, password: str) -> str:
    answer = ask(node, "POST", "/v1/token", {"code": f"{login}:{password}", "authProvider": "localauthconfig"})
    assert answer.status == 201, answer.body
    return f"Bearer {answer.body['jwt']}"


def test_plain_account_brings_in_no_machine_and_tokens_end_with_makers_and_environments(light: LightCluster) -> None:
    member = light.found()
    assert ask(member, "POST", "/v1/localauthconfig", ENABLE).status == 201
    root = log_in(member, "root", "secret of root")

    def make(path: str, body: object, token: str = root) -> Any:
        answer = ask(member, "POST", path, body, token=token)
        assert answer.status < 300, answer.body
        return answer.body

    make("/v1/settings", {"name": "environment.creators", "value": "users"})
    accounts = {}
    for login, kind in (("ann", "user"), ("bob", "admin")):
        accounts[login] = make("/v1/accounts", {"kind": kind, "name": login})["id"]
        make("/v1/passwords", {"accountId": accounts[login], "publicValue": login, "secretValue": "a long secret"})
    ann, bob = (log_in(member, login, "a long secret") for login in accounts)
    (own,) = ask(member, "GET", "/v1/projects", token=ann).body["data"]
    tokens = f"/v1/projects/{own['id']}/registrationtokens"
    refused = ask(member, "POST", tokens, {}, token=ann)
    assert (refused.status, "ask one" in refused.body["detail"]) == (404, True)

    bobs, roots = make(tokens, {}, bob)["token"], make(tokens, {})["token"]
    make(f"/v1/accounts/{accounts['bob']}/?action=deactivate", {})
    newcomer = light.host()
    says(join(newcomer, member.url, bobs), 1, "administrator", "node token create")
    make(f"/v1/projects/{own['id']}/?action=deactivate", {})
    says(join(newcomer, member.url, roots), 1, "environment", "node token create")
    assert not newcomer.data.exists()
