"""The options of domains on the command line: who can set and see them."""

from pathlib import Path

import bcrypt
import httpx

from node.api.audit.redaction import without_secrets
from node.model import DomainOptions
from node.state.traffic.domains import format_options
from tests.node.cli.served import Served
from tests.node.cli.test_accounts import SECRET, People, config as config, log_in, people as people

WEB = ("service", "create", "--create-stack", "shop/web", "nginx")
USER = ("--password-stdin", "--user")


def options_of(served: Served) -> DomainOptions:
    return served.replica.state.services[1].domains[0].options


def test_options_change_one_by_one_and_containers_stay(people: People, served: Served, config: Path) -> None:
    log_in(people, "root", config)
    people(*WEB)
    people("domain", "add", "shop/web", "A.example/x", "--allow", "::1", "--strip-prefix", *USER, "ann")
    containers = served.replica.state.containers
    people("domain", "update", "a.example/x", "--rate-limit", "9", *USER, "bob")
    assert "allow=::1 basicAuth=ann,bob rateLimit=9 stripPrefix" in people("domain", "ls")
    assert bcrypt.checkpw(SECRET.encode(), options_of(served).basic_auth[0].removeprefix("ann:").encode())
    for wrong in (("--allow", ""), ("--redirect", "a.example"), ("--rm-user", "eve"), (*USER, "a b")):
        people("domain", "update", "a.example/x", *wrong, code=1)
    people("domain", "update", "a.example/x", "--allow-all", "--no-strip-prefix", "--rm-user=ann", "--rm-user=bob")
    assert (options_of(served), served.replica.state.containers) == (DomainOptions(rate_limit=9), containers)


def test_hashes_reach_neither_a_reader_nor_the_audit_log(people: People, served: Served, config: Path) -> None:
    log_in(people, "root", config)
    people(*WEB)
    people("domain", "add", "shop/web", "a.example", "--allow", "192.0.2.77", *USER, "ann")
    people("env", "add-member", "1a5", "alice", "--role", "readonly")
    body = format_options(served.replica.state.services[1].domains) | {"b.example": {"newUser": f"bob:{SECRET}"}}
    audited = repr(without_secrets("service", {"domainOptions": body}))
    assert ("192.0.2.77" in audited, "$2b$" in audited, SECRET in audited + repr(served.replica.state)) == (
        True,
        False,
        False,
    )
    token = log_in(people, "alice", config)
    for path in ("services", "domains", "environments/1e1/composeconfig"):
        url, headers = f"{served.url}/v1/projects/1a5/{path}", {"Authorization": f"Bearer {token}"}
        shown = httpx.get(url, headers=headers, trust_env=False).content
        assert (b"ann:hidden" in shown, b"$2b$" in shown) == (True, False)
