"""`node compose up` as a release, and the ways back, against the real API on a replica in memory."""

import json
import subprocess

from msgspec.structs import replace

from node.commands import Observation, ReportContainers, SetServiceState, UpgradeService
from tests.fakes.sealed import give_key
from tests.fakes.states import LOADED
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.cli.test_compose import Compose, compose as compose, lines, services, states, write


def deploy(compose: Compose, web: str, top: str = "") -> list[str]:
    write(f"services: {{web: {{{web}}}}}\n{top}")
    return lines(compose("up -d"))


def test_up_applies_settings_and_leaves_nothing_to_confirm(compose: Compose, served: Served) -> None:
    deploy(compose, "image: a")
    assert deploy(compose, "image: a, user: x")[-1] == "release 2 of shop is serving"
    assert (services(served)["web"].launch.user, states(served)) == ("x", {"web": "active"})
    assert lines(compose("up -d")) == ["stack shop is up to date"]


def test_up_fails_if_an_unchanged_service_is_between_two_crashes(compose: Compose, served: Served) -> None:
    deploy(compose, "image: a")
    replica, web = served.replica, services(served)["web"]
    (row,) = (each for each in replica.state.containers.values() if each.service_id == web.id)
    replica.settles = False  # Otherwise a late entry of the audit log would let the fake host end the crashes.
    node = replica.state.hosts[row.host_id or 0].node
    for status, message in (("exited", "web has exited"), ("running", None)):
        seen = Observation(container_id=row.id, seen=replace(row.seen, status=status, starts=5))
        served.do(replica.apply, ReportContainers(node=node, observations=(seen,)))
        served.do(replica.apply, SetServiceState(id=web.id, state="active", message=message))
    again = compose("up -d")
    assert (again.code, "is crashing" in again.err) == (1, True)


def test_new_containers_start_first_unless_data_a_port_or_the_file_forbids_it(compose: Compose, served: Served) -> None:
    stops_first = "deploy: {update_config: {order: stop-first}}"
    for number, more in enumerate(("user: x", stops_first, "ports: ['81:80']", "volumes: ['rows:/rows']")):
        write(f"services: {{s{number}: {{image: a, {more}}}}}")
        lines(compose("up -d"))
    assert [row.pace and row.pace.start_first for row in services(served).values()] == [True, False, False, False]


def test_rollback_restores_a_secret_and_the_next_up_replaces_it_again(compose: Compose, served: Served) -> None:
    served.do(give_key, served.replica)
    for value in ("one", "two", "three"):
        deploy(compose, "image: a, scale: 0, secrets: [key]", f"secrets: {{key: {{content: {value}}}}}")
    for line, name, status in (("up -d --rollback", "shop_key.r2", 1), ("up -d", "shop_key.r3", 0)):
        lines(compose(line))
        (mount,) = services(served)["web"].launch.secrets
        assert (mount.name, mount.target, compose("diff").code) == (name, "/run/secrets/key", status)


def test_rollback_refuses_a_secret_that_was_changed_while_unused(
    compose: Compose, served: Served, typed: Typed
) -> None:
    served.do(give_key, served.replica)
    for value in ("one", "two"):
        deploy(compose, "image: a, scale: 0, secrets: [key]", f"secrets: {{key: {{content: {value}}}}}")
    lines(typed("secret", "update", "shop_key", __file__))
    assert "shop_key, which has been changed" in typed("stack", "rollback", "shop").err


def test_service_goes_back_alone_and_the_plan_says_that_up_undoes_it(
    compose: Compose, served: Served, typed: Typed
) -> None:
    for image in "abc":
        deploy(compose, f"image: {image}")
    lines(typed("service", "rollback", "shop/web"))
    assert services(served)["web"].launch.image == "b"
    assert "this undoes a change of its version made after release 3" in compose("up --plan").out


def test_release_names_its_commit_and_its_changes_but_no_values(compose: Compose, typed: Typed) -> None:
    deploy(compose, "image: a")
    for words in ("init", "add .", "-c user.name=a -c user.email=a@example.com commit -m first"):
        subprocess.run(["git", *words.split()], check=True, capture_output=True)
    deploy(compose, "image: b, environment: {PASSWORD: hidden}")
    shown = json.loads(typed("stack", "releases", "shop", "2", "--json").out)
    assert (shown["commit"][12:], shown["changes"]) == ("-dirty", ["web: image b, environment"])
    assert "hidden" not in str(shown)


def test_service_rollback_skips_a_rejected_version_and_asks_about_data(
    compose: Compose, served: Served, typed: Typed
) -> None:
    for image in "abc":
        deploy(compose, f"image: {image}, volumes: ['rows:/rows']")
    lines(typed("stack", "rollback", "shop", "--yes"))
    assert "on the data of web" in typed("service", "rollback", "shop/web").err
    lines(typed("service", "rollback", "shop/web", "--yes"))
    assert services(served)["web"].launch.image == "a"


def test_up_says_once_that_it_has_not_waited_for_a_new_job(compose: Compose) -> None:
    write(
        "services: {job: {image: a, restart: 'no'}, web: {image: a, restart: 'no', ports: ['81:80']}, db: {image: a}}"
    )
    said = compose("up -d").err
    assert ("job still runs" in said, said.count("still runs")) == (True, 1)
    assert "still runs" not in compose("up -d").err


def test_up_warns_of_the_differences_from_docker_compose_that_apply(compose: Compose) -> None:
    for keys, expected in (
        ("networks: [a], environment: {A: 1.10, B: '1.10', C: 1.1, D: 10, E: 0}", "A stays as it is written"),
        ("networks: [a], scale: 2, environment: [A=1.10]", "tasks.web lists them"),
        ("networks: [b], scale: 2, environment: [A=1.10]", "keeps its containers"),
    ):
        said = deploy(compose, f"image: a, {keys}", "networks: {a: {}, b: {}}")
        assert [expected in line for line in said if "Docker Compose" in line] == [True]


def test_up_keeps_the_valid_hosts_that_another_client_has_set(compose: Compose, served: Served) -> None:
    deploy(compose, "image: a")
    row = services(served)["web"]
    served.do(served.replica.apply, UpgradeService(id=row.id, launch=replace(row.launch, valid_host_ids=(1,))))
    deploy(compose, "image: b")
    assert services(served)["web"].launch.valid_host_ids == (1,)


def test_up_warns_when_a_volume_hides_the_files_of_a_new_image(compose: Compose, served: Served) -> None:
    deploy(compose, "image: a")
    state = served.replica.state
    (row,) = state.containers.values()
    written = Observation(
        container_id=row.id, seen=replace(row.seen, build=LOADED, anonymous_volumes={"/app": "f" * 64})
    )
    served.do(served.replica.apply, ReportContainers(node=state.hosts[row.host_id or 0].node, observations=(written,)))
    assert "warning: VOLUME /app of web counts as data" in str(deploy(compose, "image: b"))


def test_secret_that_is_overwritten_is_named_by_up_and_by_a_rollback(
    compose: Compose, served: Served, typed: Typed
) -> None:
    served.do(give_key, served.replica)
    deploy(compose, "image: a, scale: 0, secrets: [key]", "secrets: {key: {name: k, content: one}}")
    said = deploy(compose, "image: b, scale: 0, secrets: [key]", "secrets: {key: {name: k, content: two}}")
    assert "no rollback restores it" in str(said)
    assert "not back: k," in typed("stack", "rollback", "shop", "--to", "1").err


def test_orphan_with_data_in_an_anonymous_volume_is_removed_only_with_consent(compose: Compose, served: Served) -> None:
    deploy(compose, "image: a")
    (row,) = served.replica.state.containers.values()
    report = Observation(container_id=row.id, seen=replace(row.seen, anonymous_volumes={"/pg": "1" * 64}))
    node = served.replica.state.hosts[row.host_id or 0].node
    served.do(served.replica.apply, ReportContainers(node=node, observations=(report,)))
    write("services: {renamed: {image: a}}")
    refused = compose("up -d --remove-orphans -y")
    assert (refused.code, "web has data in /pg" in refused.err, states(served)) == (1, True, {"web": "active"})
    assert "Removing service web" in compose("up -d --remove-orphans --abandon-data /pg").err


def test_up_warns_of_orphans_and_down_prints_as_docker_compose(compose: Compose) -> None:
    deploy(compose, "image: a")
    write("services: {new: {image: a}}")
    assert "Found orphan services (web)" in compose("up -d").err
    assert lines(compose("down")) == [
        f" Service new  {each}" for each in ("Stopping", "Stopped", "Removing", "Removed")
    ]


def test_up_asks_before_it_opens_a_domain_that_was_closed_by_hand(compose: Compose, typed: Typed) -> None:
    deploy(compose, "image: a, x-corral: {domains: [a.example]}")
    lines(typed("domain", "update", "a.example", "--allow", "192.0.2.1"))
    for line, code, is_closed in (("up -d", 1, True), ("up -d -y", 0, False)):
        assert (compose(line).code, "192.0.2.1" in typed("domain", "ls").out) == (code, is_closed)


def test_rollback_asks_before_it_lets_a_revoked_address_in_again(compose: Compose, typed: Typed) -> None:
    for address in ("192.0.2.1", "192.0.2.2"):
        deploy(compose, f"image: a, x-corral: {{domains: [{{domain: a.example, allow: [{address}]}}]}}")
    refused = typed("stack", "rollback", "shop")
    assert (refused.code, "allow of a.example" in refused.err) == (1, True)
