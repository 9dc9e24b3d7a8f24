"""Whom the command line trusts over https: this machine's authorities, or the one that was named, and nobody else."""

import hashlib
import json
import ssl
from pathlib import Path

import pytest

from node.cli.client import Client, fetch_join_info
from node.cli.contexts import Context, SavedContexts
from node.cli.errors import CliError
from node.cli.reach import Target, pick_target
from node.cli.settings import Settings
from node.cli.sockets import connect
from node.cli.trust import PEM, read_authority
from tests.node.cli.conftest import Typed
from tests.node.cli.served import Served
from tests.node.peers.certificates import ca_pem


def digest_of(pem: str) -> str:
    return f"sha256:{hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest()}"


def never() -> str:
    raise AssertionError("nothing is to be asked for")


def test_https_needs_an_authority_that_is_known_or_named(typed: Typed, served: Served, tmp_path: Path) -> None:
    file = tmp_path / "ca.pem"
    file.write_text(served.ca)
    unknown = typed("env", "ls", "--url", served.secure_url)
    assert unknown.code == 1
    assert "cannot be trusted" in unknown.err
    assert "--ca" in unknown.err
    for named in (str(file), digest_of(served.ca)):
        # It gets as far as being asked for a key.
        assert "needs a key" in typed("env", "ls", "--url", served.secure_url, "--ca", named).err


def test_digest_of_another_cluster_is_refused_before_any_key_is_sent(typed: Typed, served: Served) -> None:
    other = digest_of(ca_pem("d" * 32))
    refused = typed("env", "ls", "--url", served.secure_url, "--ca", other, "--access-key", "A", "--secret-key", "S")
    assert refused.code == 1
    assert "not the cluster that --ca names" in refused.err


def test_context_keeps_the_authority_and_uses_no_other(typed: Typed, served: Served, tmp_path: Path) -> None:
    made = typed("apikey", "create", "ci", "--json").json
    keys = ("--access-key", made["publicValue"], "--secret-key", made["secretValue"])
    assert typed("ctx", "add", "lab", "--url", served.secure_url, "--ca", digest_of(served.ca), *keys).code == 0
    saved = json.loads((tmp_path / "config" / "corral" / "config.json").read_text())
    assert saved["contexts"]["lab"]["ca"] == served.ca
    assert "Default" in typed("env", "ls", "--context", "lab").out
    assert typed("ctx", "add", "lab", "--url", served.url, "--ca", digest_of(served.ca)).code == 2


def test_certificate_for_another_name_is_refused_with_what_to_do(served: Served) -> None:
    url = served.secure_url.replace("127.0.0.1", "localhost")
    for ask in (lambda target: Client(target).get("/v1"), lambda target: connect(target, "/v1/subscribe")):
        with pytest.raises(CliError, match="cannot be trusted") as refused:
            ask(Target(url, authority=served.ca))
        assert "corral.api-names" in str(refused.value.try_)


def test_websocket_is_opened_over_tls(served: Served) -> None:
    with pytest.raises(CliError, match="refuses the websocket"):
        connect(Target(served.secure_url, authority=served.ca), "/v1/logs/?token=nonsense")


def test_authority_is_refused_where_it_would_check_nothing(typed: Typed, served: Served) -> None:
    for where in (("--url", served.url), ("--socket", str(served.socket))):
        refused = typed("env", "ls", *where, "--ca", digest_of(served.ca))
        assert refused.code == 1
        assert "--ca is for https" in refused.err


def test_joining_host_reads_an_https_url_without_trusting_anybody_yet(served: Served) -> None:
    assert json.loads(fetch_join_info(served.secure_url)) == {"ca": served.ca}


def test_authority_is_what_was_named(tmp_path: Path) -> None:
    pem = ca_pem()
    file = tmp_path / "ca.pem"
    file.write_text(f"a comment\n{pem}")
    assert read_authority(pem, never) == pem
    assert PEM in read_authority(str(file), never)
    assert read_authority(digest_of(pem).upper().replace("SHA", "sha"), lambda: pem) == pem


@pytest.mark.parametrize("named", ["sha256:", "sha256:12", "ab" * 32, "nosuch.pem", __file__, "/"])
def test_authority_that_cannot_be_read_is_an_error_with_advice(named: str) -> None:
    with pytest.raises(CliError) as refused:
        read_authority(named, never)
    assert refused.value.try_


def test_digest_fits_no_other_certificate_and_no_text() -> None:
    for answer in (ca_pem("d" * 32), "", "nothing"):
        with pytest.raises(CliError):
            read_authority(digest_of(ca_pem()), lambda: answer)  # noqa: B023


@pytest.mark.parametrize("cluster", list("abefgh"))
def test_authority_behind_the_one_with_the_digest_is_not_trusted(cluster: str) -> None:
    # How base64 is padded decides whether the second is seen at all: several lengths are tried.
    ours, theirs = ca_pem(cluster * 32), ca_pem("d" * 32)
    try:
        found = read_authority(digest_of(ours), lambda: ours + theirs)
    except CliError:
        return
    assert found.count(PEM) == 1
    assert digest_of(found) == digest_of(ours)


def test_authority_comes_from_flags_then_variables_then_the_context() -> None:
    saved = SavedContexts((Context("lab", "https://lab:8080", ca="of the context"),), current="lab")
    variables = {"CORRAL_CA": "of the variable"}
    assert pick_target(Settings(authority="of the flag"), variables, saved).authority == "of the flag"
    assert pick_target(Settings(), variables, saved).authority == "of the variable"
    assert pick_target(Settings(), {}, saved).authority == "of the context"
    assert pick_target(Settings(url="https://h2:8080"), {}, saved).authority is None
