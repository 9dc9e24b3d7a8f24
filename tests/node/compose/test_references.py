"""`${secret:NAME}` in compose files."""

import pytest

from node.compose.diff import compare
from node.compose.document import ComposeError
from tests.node.compose.projects import export, read, read_back

BALANCER = "image: rancher/load-balancer-service, ports: [80]"


@pytest.mark.parametrize(
    ("keys", "names"),
    [
        ("environment: {A: 'x${secret:b}${secret:a}'}", ("a", "b")),
        ("environment: [SEALED]", ("db",)),
        ("command: run --password=$SEALED", ("db",)),
        ("entrypoint: ['${UNSET:-${secret:a}}']", ("a",)),
        ("healthcheck: {test: 'ping $SEALED'}", ("db",)),
        ("labels: {a: $SEALED}", ("db",)),
        ("metadata: {a: [{b: $SEALED}]}", ("db",)),
        ("configs: [app]", ("in-file",)),
        ("environment: {A: '$${secret:a}'}", ()),
    ],
)
def test_service_names_the_secrets_that_it_refers_to_also_in_its_export(keys: str, names: tuple[str, ...]) -> None:
    text = f"services: {{web: {{image: a, {keys}}}}}\nconfigs: {{app: {{content: '${{secret:in-file}}'}}}}"
    web = read(text, variables={"SEALED": "${secret:db}"}).services["web"]
    assert web.config.launch.secret_references == names
    again = read_back("shop", export("shop", [web])).services["web"]
    assert (compare(web, again), again.config.launch.secret_references) == ([], names)


@pytest.mark.parametrize(
    "keys",
    [
        "image: 'a:${secret:a}'",
        "image: a, user: '${secret:a}'",
        "image: a, mem_limit: '${secret:a}'",
        "image: a, volumes: ['/a/${secret:a}']",
        "image: a, labels: {io.rancher.scheduler.affinity:host_label: 'a=${secret:a}'}",
        "image: a, description: '${secret:a}'",
        BALANCER + ", load_balancer_config: {haproxy_config: {defaults: 'stats auth a:${secret:a}'}}",
    ],
)
@pytest.mark.parametrize("template", ["", "# file: rancher-compose.yml\n.catalog: {name: a}"], ids=["file", "template"])
def test_reference_where_it_cannot_work_is_an_error_that_says_where_it_does(keys: str, template: str) -> None:
    with pytest.raises(ComposeError, match="secrets work in the values of environment"):
        read(f"services: {{web: {{{keys}}}}}\n{template}")
