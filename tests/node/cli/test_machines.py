"""`host create`, `offers`, `keys` and `rm` against the real API, with a provider in memory and no leader's loop."""

import pytest
from msgspec.structs import replace

from node.commands import ClaimMachine, ReportMachine
from node.model import MachineInstance
from node.state.codec import decode_state, encode_state
from protocol.seal import public_of
from tests.fakes.replica import ME
from tests.fakes.sealed import PRIVATE
from tests.fakes.states import admit
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served

CREATE = ("host", "create", "web", "--driver", "hetzner", "--no-wait")


@pytest.fixture(autouse=True)
def keyed(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    served.replica.apply(replace(admit(1), node=ME, seal_key=public_of(PRIVATE)))
    monkeypatch.setenv("HCLOUD_TOKEN", "good-secret")


def test_keys_are_tried_hidden_and_used_again(typed: Typed, served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    made = typed(*CREATE, "--count", "2")
    assert made.out == "web-1 is creating\nweb-2 is creating\n", made
    assert "good-secret" not in typed("host", "ls", "--json").out + repr(served.replica.state.machines)
    assert "web-2" in typed("host", "ls").out
    assert {row.join_url[:8] for row in served.replica.state.machines.values()} == {"https://"}
    monkeypatch.setenv("HCLOUD_TOKEN", "wrong")
    assert "unable to authenticate" in typed(*CREATE).err
    assert "unable to authenticate" in typed("host", "keys", "web-1").err
    monkeypatch.delenv("HCLOUD_TOKEN")
    assert "Falkenstein" in typed("host", "offers", "hetzner").out
    assert "are for another endpoint" in typed(*CREATE, "--set", "endpoint=http://thief.example").err
    assert "using the keys of web-2" in typed(*CREATE).err
    assert served.replica.state.machines[3].settings["endpoint"] == ""
    assert typed("host", "rm", "web", "--yes").out == "removed web\n"


def test_mistakes_are_refused_before_anything_is_paid_for(
    typed: Typed, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "HCLOUD_TOKEN" in typed(*CREATE, "--set", "apiToken=x").err
    assert "no setting colour" in typed(*CREATE, "--set", "colour=red").err
    monkeypatch.setenv("DIGITALOCEAN_ACCESS_TOKEN", "good")
    assert "sshUser" in typed("host", "create", "--driver", "digitalocean", "--set", "sshUser=root").err
    typed("setting", "set", "api.host", "http://127.0.0.1:8080")
    assert "api.host" in typed(*CREATE).err
    assert not served.replica.state.machines


@pytest.mark.parametrize(
    "labels",
    [
        [f"l{number}=x" for number in range(65)],
        ["k" * 1000 + "=x"],
        ["k=" + "x" * 4000],
        [f"l{number}=" + "'" * 200 for number in range(16)],
    ],
    ids=["many", "long name", "long value", "long when quoted"],
)
def test_labels_with_which_no_machine_could_join_are_refused(typed: Typed, served: Served, labels: list[str]) -> None:
    assert "labels" in typed(*CREATE, *(f"--label={each}" for each in labels)).err
    assert not served.replica.state.machines


def test_longest_grace_period_fits_into_a_snapshot(typed: Typed, served: Served) -> None:
    typed(*CREATE)
    claim = ClaimMachine(id=1, token_uuid="t", token_id="t", secret_hash=b"", expires=1 << 50, quiet_ms=2**64 - 1)
    served.replica.apply(claim)
    assert decode_state(encode_state(served.replica.state)).machines[1].asked is not None


def test_host_goes_with_its_machine_after_a_question(
    typed: Typed, served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    typed(*CREATE)
    replica = served.replica
    replica.apply(ClaimMachine(id=1, token_uuid="t", token_id="t", secret_hash=b"", expires=1 << 50, quiet_ms=0))
    replica.apply(ReportMachine(id=1, before="creating", state="active", instance=MachineInstance(id="i-7")))
    replica.apply(replace(admit(4), name="web", counted_token=replica.state.machines[1].token))
    monkeypatch.setenv("HCLOUD_TOKEN", "good-other")
    assert "do not see instance i-7" in typed("host", "keys", "web").err
    assert "i-7 at hetzner is destroyed" in typed("host", "rm", "web", "--force").err
    assert typed("host", "rm", "web", "--force", "--yes", "--no-wait").code == 0
    assert (replica.state.hosts[4].state, replica.state.machines[1].state) == ("removed", "removing")


def test_user_data_is_only_printed(typed: Typed, served: Served) -> None:
    assert typed("host", "create", "--user-data").out.startswith("#cloud-config\n")
    assert "once for each machine" in typed("host", "create", "--user-data", "--count", "2").err
    assert [row.uses_left for row in served.replica.state.tokens.values()] == [1]
