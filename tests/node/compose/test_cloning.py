"""What the clone of a project gets: nothing that leads to its source's data or traffic."""

from typing import Any

import pytest

from node.compose.cloning import AnonymousVolume, ClonePlan, plan_clone
from node.compose.project import NamedLink
from node.compose.read import ComposeFile, ComposeInput, read_project
from node.model import ExternalTarget, ServiceConfig
from node.state.jobs import runs_once
from node.state.volumes.single_writer import has_data_per_host


def cloned(services: str, more: str = "", **given: Any) -> ClonePlan:
    text = f"services: {{{services}}}\n{more}"
    project = read_project(ComposeInput(files=[ComposeFile("compose.yaml", text.encode())], name="shop"))
    return plan_clone(project, "staging", **given)


def config(plan: ClonePlan, name: str = "web") -> ServiceConfig:
    return plan.project.services[name].config


def test_every_volume_gets_a_name_of_the_clone_and_no_driver() -> None:
    declared = """volumes:
      data:
      old: {external: true, name: data}
      nfs: {driver_opts: {type: nfs, o: addr=nas, device: ":/shop"}}"""
    plan = cloned("web: {image: a, volumes: ['data:/a', 'old:/b:ro', 'nfs:/c']}", declared)
    assert plan.volumes == {"shop_data": "staging_data", "data": "staging_data-2", "shop_nfs": "staging_nfs"}
    assert config(plan).launch.data_volumes == ("staging_data:/a", "staging_data-2:/b:ro", "staging_nfs:/c")
    assert config(plan).launch.volume_options == {}
    assert plan.left_out == ["web: driver and options of volume shop_nfs"]


@pytest.mark.parametrize(
    ("mount", "expected"),
    [
        ("/srv/data/:/d", ["staging_srv-data:/d"]),
        ("/srv/conf:/d:ro", ["/srv/conf:/d:ro"]),
        ("/srv/app.yml:/d", ["/srv/app.yml:/d:ro"]),
        ("/etc/localtime:/d", ["/etc/localtime:/d:ro"]),
        ("/var/run/docker.sock:/d:ro", []),
        ("/run/postgresql:/d", []),
        ("/:/d:ro", []),
    ],
)
def test_no_path_of_a_host_stays_writable(mount: str, expected: list[str]) -> None:
    plan = cloned(f"web: {{image: a, volumes: ['{mount}']}}")
    assert list(config(plan).launch.data_volumes) == expected
    assert bool(plan.left_out) == (expected != [mount])


def test_the_reader_of_a_written_folder_shares_its_volume() -> None:
    plan = cloned("web: {image: a, volumes: ['/srv/up:/d:ro']}, app: {image: b, volumes: ['/srv/up:/d']}")
    assert config(plan).launch.data_volumes == ("staging_srv-up:/d:ro",)


def test_an_anonymous_volume_becomes_a_named_one() -> None:
    anonymous = [AnonymousVolume("web", "", "/data", "shop/web/1:/data")]
    plan = cloned("web: {image: a, volumes: [/data, /cache]}", anonymous=anonymous)
    assert config(plan).launch.data_volumes == ("/cache", "staging_web-1-data:/data")
    assert plan.volumes == {"shop/web/1:/data": "staging_web-1-data"}


def test_all_ways_in_and_out_are_left_out_by_name() -> None:
    web = """web: {image: a, ports: ['80:80'], external_links: [pay/api], networks: [edge], container_name: site,
      labels: {traefik.enable: 'true', tier: front, team: a},
      x-corral: {domains: [shop.example.com], backup: {every: 1h}}}"""
    plan = cloned(web, "networks: {edge: {name: proxy}}", selectors=["Tier=front", "team=b"])
    own = config(plan)
    assert (own.domains, own.backup, own.launch.ports, plan.project.services["web"].links) == ((), None, (), ())
    assert [each.shared_name for each in own.networks] == [""]
    assert own.launch.labels.keys() & {"traefik.enable", "tier", "team"} == {"team"}
    assert own.launch.net_alias == ("site",)  # Only its own stack knows it by that name.
    assert plan.left_out == [
        "web: domain shop.example.com",
        "web: backup setting every",
        "web: shared network proxy",
        "web: published port 80:80/tcp",
        "web: label tier, traefik.enable",
        "web: link to pay/api",
    ]


def test_access_to_the_host_is_left_out() -> None:
    plan = cloned("web: {image: a, network_mode: host, privileged: true, devices: [/dev/sdb], cap_add: [NET_ADMIN]}")
    launch = config(plan).launch
    assert (launch.network_mode, launch.privileged, launch.devices) == ("managed", False, ())
    assert plan.warnings == ["web: it keeps access to its host: capAdd NET_ADMIN"]


def test_a_scheduled_job_stays_but_never_runs_by_itself() -> None:
    job = config(cloned("web: {image: a, x-corral: {schedule: '0 3 * * *'}}"))
    assert (job.schedule, job.scale, runs_once(job.launch)) == (None, 0, True)


def test_an_external_service_leads_nowhere() -> None:
    plan = cloned("web: {image: rancher/external-service, external_ips: [192.0.2.7]}")
    assert (config(plan).external, plan.left_out) == (ExternalTarget(), ["web: external target 192.0.2.7"])


def test_a_selector_becomes_links_to_the_clones_own_services() -> None:
    services = "web: {image: a, labels: {io.rancher.service.selector.link: role=db}}, db: {image: b, labels: [role=db]}"
    plan = cloned(services, selectors=["role=db"])
    assert (config(plan).selector_link, plan.project.services["web"].links) == ("", (NamedLink("db", "db"),))
    assert "role" not in config(plan, "db").launch.labels


def test_replicas_keep_apart_from_each_other_and_not_from_the_source() -> None:
    rule = "io.rancher.scheduler.affinity:container_label_ne: io.rancher.stack_service.name=shop/web"
    plan = cloned(f"web: {{image: a, volumes: ['data:/d'], labels: {{{rule}}}}}")
    assert has_data_per_host([config(plan).launch], "staging/web")


@pytest.mark.parametrize(
    ("value", "warns"),
    [
        ("postgres://db.shop/app", True),
        ("shop_db_1:5432", True),
        ("https://Store.example.com/", True),
        ("postgres://shop@db/shop", False),
        ("db.shopping", False),
    ],
)
def test_a_variable_that_names_the_source_gets_a_warning(value: str, warns: bool) -> None:
    plan = cloned(f"web: {{image: a, environment: {{URL: '{value}'}}, x-corral: {{domains: [store.example.com]}}}}")
    assert plan.warnings == ["web: the variable URL names the stack shop or one of its domains"] * warns
