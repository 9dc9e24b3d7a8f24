"""A host's certificates and settings."""

import json
import ssl
import tomllib
from datetime import timedelta
from pathlib import Path

import pytest
from msgspec.structs import replace

from node.capabilities.orchestrators.kubernetes import files, layout, pki
from node.capabilities.orchestrators.kubernetes.worker import KubeWorker
from protocol.pki import certificate_from_pem, names_of, utc
from tests.fakes.states import grown

NOW = 1_800_000_000_000
HOST = replace(grown(1).hosts[1], address="10.0.0.1")
AUTHORITIES = pki.read_authorities(pki.make_authorities(NOW))


def written(folder: Path, address: str = HOST.address, days: int = 0) -> dict[str, bytes]:
    KubeWorker(folder).write_certificates(AUTHORITIES, replace(HOST, address=address), NOW + days * 86_400_000)
    return {str(path.relative_to(folder / "pki")): path.read_bytes() for path in folder.glob("pki/*/*")}


def changed(before: dict[str, bytes], after: dict[str, bytes]) -> set[str]:
    return {name for name in after if after[name] != before[name]}


def test_no_folder_has_an_authoritys_key_and_only_two_that_of_the_service_accounts(tmp_path: Path) -> None:
    found = written(tmp_path)
    assert not [name for name, text in found.items() for key in AUTHORITIES.keys.values() if key.encode() in text]
    holders = {Path(name).parent.name for name, text in found.items() if AUTHORITIES.accounts_key.encode() in text}
    assert holders == {"kube-apiserver", "kube-controller-manager"}
    assert {path.stat().st_mode & 0o777 for path in tmp_path.glob("pki/*/*")} == {0o600}
    ssl.create_default_context().load_cert_chain(tmp_path / "pki/kubelet/own.pem")


def test_certificates_stay_until_a_third_of_their_time_is_left(tmp_path: Path) -> None:
    first = written(tmp_path)
    assert written(tmp_path, days=240) == first
    assert changed(first, written(tmp_path, days=245)) == {name for name in first if name.endswith(".pem")}


def test_a_new_address_renews_those_that_name_it(tmp_path: Path) -> None:
    first, second = written(tmp_path), written(tmp_path, "10.0.0.2")
    assert changed(first, second) == {"etcd/own.pem", "kube-apiserver/own.pem", "kubelet/own.pem"}
    assert names_of(certificate_from_pem(second["kubelet/own.pem"])) == ("10.0.0.2",)


def test_a_damaged_a_foreign_and_a_future_certificate_are_replaced() -> None:
    leaf, now = layout.leaves_of("one", "10.0.0.1")[0], utc(NOW / 1000)
    foreign = pki.ensure_leaf(b"", leaf, pki.read_authorities(pki.make_authorities(NOW)), now)
    for pem in (b"damaged", foreign, pki.ensure_leaf(b"", leaf, AUTHORITIES, now + timedelta(days=400))):
        assert pki.ensure_leaf(pem, leaf, AUTHORITIES, now) != pem


def setup_of(subnet: str = "10.42.3.0/24") -> files.HostSetup:
    return files.HostSetup(
        folder=Path('/srv/a "b"'),
        subnet=subnet,
        bridge="corral0",
        mtu=1420,
        pause_image="pause",
        plugins=Path("/usr/lib/cni"),
        resolver_file="/etc/resolv.conf",
        has_systemd_cgroups=True,
        may_lower_oom_scores=True,
    )


@pytest.mark.parametrize(
    ("subnet", "first", "last", "most"),
    [
        ("10.42.3.0/24", "10.42.3.128", "10.42.3.253", 110),
        ("10.42.3.64/26", "10.42.3.96", "10.42.3.125", 30),
        ("10.42.4.0/22", "10.42.6.0", "10.42.7.253", 110),
    ],
)
def test_pods_get_the_upper_half_of_any_subnet(subnet: str, first: str, last: str, most: int) -> None:
    [[addresses]] = json.loads(files.render_network(setup_of(subnet)))["plugins"][0]["ipam"]["ranges"]
    assert (addresses["rangeStart"], addresses["rangeEnd"]) == (first, last)
    assert json.loads(files.render_kubelet(setup_of(subnet)))["maxPods"] == most


def test_containerd_2_pulls_in_the_way_that_reads_both_folders_of_registries() -> None:
    plugins = tomllib.loads(files.render_containerd(setup_of()))["plugins"]
    assert len(plugins["io.containerd.grpc.v1.cri"]["registry"]["config_path"].split(":")) == 2
    assert plugins["io.containerd.cri.v1.images"]["use_local_image_pull"]


def test_containerd_and_the_kubelet_agree_on_systemd() -> None:
    settings = tomllib.loads(files.render_containerd(setup_of()))
    runc = settings["plugins"]["io.containerd.grpc.v1.cri"]["containerd"]["runtimes"]["runc"]
    assert (settings["root"], runc["options"]["SystemdCgroup"]) == ('/srv/a "b"/containerd', True)
    assert json.loads(files.render_kubelet(setup_of()))["cgroupDriver"] == "systemd"
