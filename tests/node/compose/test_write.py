"""Services as compose files: equal services give equal files.  test_round_trip.py shows that nothing is lost."""

from typing import Any

import pytest
import yaml

from node.commands import SetServiceLinks
from node.compose.project import HASH, ComposeFiles, to_compose_service
from node.model import HealthCheck, Quorum, Sidekick, State, WantedLink
from node.state.units import PRIMARY_LAUNCH_CONFIG
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.compose.projects import export, read_back


def shop(**fields: Any) -> State:
    """Two hosts and the service `web` of stack `shop`."""
    return with_service(with_stack(grown(2)), **fields)


def written(state: State, together: tuple[int, ...] = (1,)) -> ComposeFiles:
    return export("shop", (to_compose_service(state, state.services[each]) for each in together))


def test_files_have_a_later_version_only_if_a_service_needs_it() -> None:
    files = written(shop(has_vip=True, launch=launch(run_init=True, log_driver="local", data_volumes=("data:/data",))))
    web = {"image": "nginx:1.8-alpine", "init": True, "logging": {"driver": "local"}, "volumes": ["data:/data"]}
    assert yaml.safe_load(files.docker) == {"services": {"web": web}, "volumes": {"data": {"name": "data"}}}
    assert yaml.safe_load(files.rancher) == {"version": "2", "services": {"web": {"scale": 1}}}


def test_files_say_that_a_service_has_no_stable_address_if_their_version_would_give_it_one() -> None:
    files = written(with_service(shop(has_vip=True), "db"), (1, 2))
    image = {"image": "nginx:1.8-alpine"}
    db = {**image, "deploy": {"endpoint_mode": "dnsrr"}}
    assert yaml.safe_load(files.docker) == {"services": {"web": image, "db": db}}
    assert [name for name, each in read_back("shop", files).services.items() if each.config.has_vip] == ["web"]


@pytest.mark.parametrize("mode", ["managed", "bridge", "host", "none"])
def test_network_reads_back_as_it_was(mode: str) -> None:
    project = read_back("shop", written(shop(launch=launch(network_mode=mode))))
    assert project.services["web"].config.launch.network_mode == mode


def test_sidekicks_are_services_that_the_label_names() -> None:
    logs = launch(network_mode="container", network_launch_config=PRIMARY_LAUNCH_CONFIG)
    sidekicks = (Sidekick(name="data", launch=launch()), Sidekick(name="logs", launch=logs))
    web = launch(data_volumes_from_launch_configs=("Data",), labels={"a": "b"})
    files = written(shop(launch=web, sidekicks=sidekicks))
    image = {"image": "nginx:1.8-alpine"}
    assert yaml.safe_load(files.docker) == {
        "web": {**image, "volumes_from": ["data"], "labels": {"a": "b", "io.rancher.sidekicks": "data,logs"}},
        "data": image,
        "logs": {**image, "net": "container:web"},
    }
    assert yaml.safe_load(files.rancher) == {"web": {"scale": 1}}


def test_health_checks_are_in_the_file_for_rancher_compose() -> None:
    strategy: dict[str, Any] = {"strategy": "recreateOnQuorum", "recreate_on_quorum_strategy_config": Quorum(quorum=2)}
    check = HealthCheck(port=80, request_line="GET /", interval=5000, **strategy)
    sidekick = Sidekick(name="logs", launch=launch(health_check=HealthCheck(port=24224)))
    files = written(shop(launch=launch(health_check=check), sidekicks=(sidekick,)))
    assert "health_check" not in files.docker
    told = {"port": 80, "request_line": "GET /", "interval": 5000}
    told |= {"strategy": "recreateOnQuorum", "recreate_on_quorum_strategy_config": {"quorum": 2}}
    assert yaml.safe_load(files.rancher) == {
        "web": {"scale": 1, "health_check": told},
        "logs": {"health_check": {"port": 24224}},
    }


def test_file_reads_like_one_that_a_person_wrote() -> None:
    config = launch(
        command=("nginx", "-g", "daemon off;"),
        ports=("10086:80",),
        environment={"B": "yes", "A": "$x"},
        labels={"a": "1"},
    )
    files = written(shop(launch=config, scale=2, metadata={"b": [1, {"c": None}], "a": 0.5}))
    assert (
        files.docker
        == """\
web:
  image: nginx:1.8-alpine
  command:
  - nginx
  - -g
  - daemon off;
  environment:
    A: $$x
    B: "yes"
  ports:
  - "10086:80"
  labels:
    a: "1"
"""
    )
    assert (
        files.rancher
        == """\
web:
  scale: 2
  metadata:
    a: 0.5
    b:
    - 1
    - c: null
"""
    )


def test_text_does_not_depend_on_the_order_in_which_things_were_said() -> None:
    one, two = {"A": "1", "B": "2"}, {"B": "2", "A": "1"}
    assert written(shop(launch=launch(environment=one), metadata=one)) == written(
        shop(launch=launch(environment=two), metadata=two)
    )


def test_links_name_services_of_the_file_and_those_elsewhere_with_their_stack() -> None:
    state = with_service(with_service(shop(), "db"), "cache")
    state = with_service(with_stack(state, "other"), "mail", stack_id=2)
    wanted = (WantedLink(service_id=2, name="database"), WantedLink(service_id=3), WantedLink(service_id=4))
    state = done(state, SetServiceLinks(id=1, links=wanted))
    said = yaml.safe_load(written(state, together=(1, 2)).docker)["web"]
    assert said["links"] == ["db:database"]
    assert said["external_links"] == ["shop/cache:cache", "other/mail:mail"]


def test_note_of_the_file_that_a_service_came_from_is_left_out() -> None:
    files = written(shop(launch=launch(labels={HASH: "0" * 40}), metadata={HASH: "1" * 40}))
    assert HASH not in files.docker + files.rancher
    assert yaml.safe_load(files.rancher) == {"web": {"scale": 1}}


def test_what_compose_files_cannot_say_is_named_in_a_comment() -> None:
    text = written(shop(launch=launch(publish_all_ports=True, requested_host_id=2))).docker
    assert text.startswith("# web also has publishAllPorts and requestedHostId, for which compose files have no key\n")
    assert yaml.safe_load(text) == {"web": {"image": "nginx:1.8-alpine"}}
