"""The project action `clientconfig`: creates an API key, and returns it as a kubeconfig or as Docker's TLS files.

Such files end up in other systems, so the key works only at the Kubernetes or Swarm proxy of this environment
(`project` in the API).  The key belongs to the caller's account and always has that account's current role.  If the
caller has no account, the key is the environment's or an administrator's, like the caller.
"""

import base64
import ssl
from urllib.parse import urlsplit

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.definition import Action, Definition, Input, Values, define
from node.api.definitions.keys import issuer_of, url_for_hosts, why_no_delegation
from node.auth.keys import hash_certificate, new_api_key
from node.commands import CreateApiKey
from node.config import api_url, client_context_name
from node.model import Environment, host_of_node
from node.plan.api_names import LOOPBACK, api_names
from node.plan.authority import trusted_cas
lazy from node.auth.client_certificates import new_client_certificate
lazy from node.compose.syntax import render_yaml


class ClientConfig(msgspec.Struct, frozen=True):
    """The configuration files and proxy URL for kubectl or Docker's client; they are shown only once."""

    name: str
    """The name for the kubectl or Docker context."""
    url: str
    key_id: int
    files: dict[str, str]
    """File contents by file name."""
    id: None = None
    """Always None: this response is not stored, so it has no resource id."""


def _values(call: Call, row: ClientConfig) -> Values:
    key_id = format_id("apiKey", row.key_id)
    return {"name": row.name, "url": row.url, "keyId": key_id, "files": row.files, "state": None}


CLIENT_CONFIG = Definition(
    id="clientConfig",
    plural="clientConfigs",
    fields={
        "files": define(
            "map[string]",
            is_private=True,
            description="file contents by name: `config` for kubectl, or the TLS files for Docker's client",
        ),
        "keyId": define("string", description="the id of the new API key; deleting the key ends the access"),
        "name": define("string", description="the name for the kubectl or Docker context"),
        "url": define("string", description="the URL of the environment's Kubernetes or Swarm proxy"),
    },
    acl={"admin": "r", "project": "r"},
    values=_values,
    is_ephemeral=True,
)
"""The API type of the response of the action `clientconfig`; it renders a `ClientConfig`."""


def _find_server(call: Call, *, is_docker: bool) -> tuple[str, str, bool]:
    """Return the URL for the client, the authority to trust if it is ours, and whether the certificate lacks the name.

    Docker's client cannot be told another name, and its certificate does not pass a proxy that ends TLS.
    """
    asked = urlsplit(url_for_hosts(call) if call.caller.is_local else call.urls.base)
    host, url = host_of_node(call.state, call.consensus.node), f"https://{asked.netloc}"
    if call.is_forwarded and asked.scheme == "https" and not is_docker:
        return url, "", False
    is_ours = not call.node.has_own_certificate
    lacks_name = is_ours and host is not None and asked.hostname not in api_names(call.state, host)
    if host is not None and (call.is_forwarded or asked.port is None or (lacks_name and is_docker)) and is_ours:
        url, lacks_name = api_url(host.address, host.api_port, "loopback"), False
    return url, "".join(map(ssl.DER_cert_to_PEM_cert, trusted_cas(call.state.cluster) if is_ours else ())), lacks_name


def _render_kubeconfig(name: str, url: str, authority: str, token: str, *, lacks_name: bool) -> str:
    cluster = {
        "server": url,
        "certificate-authority-data": base64.b64encode(authority.encode()).decode(),
        "tls-server-name": LOOPBACK[0] if lacks_name else "",
    }
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": name, "cluster": {key: value for key, value in cluster.items() if value}}],
        "users": [{"name": name, "user": {"token": token}}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
        "current-context": name,
    }
    return render_yaml(config)


async def _make(call: Call, row: Environment, data: Input) -> ClientConfig:
    is_docker, account_id, key = row.orchestration == "swarm", call.caller.account_id, new_api_key(call.rng)
    base, authority, lacks_name = _find_server(call, is_docker=is_docker)
    url = f"{base}/r/projects/{format_id('project', row.id)}/{row.orchestration}"
    name = client_context_name(row.name)
    if is_docker:
        certificate, files = new_client_certificate(key.access)
        stored, files = hash_certificate(certificate), files | ({"ca.pem": authority} if authority else {})
    else:
        config = _render_kubeconfig(name, url, authority, f"{key.access}:{key.secret}", lacks_name=lacks_name)
        stored, files = key.stored, {"config": config}
    command = CreateApiKey(
        uuid=call.new_uuid(),
        environment_id=call.caller.environment_id,
        account_id=account_id,
        name="docker" if is_docker else "kubectl",
        description=f"only for {url}"[:255],
        public=key.access,
        secret_hash=stored,
        role=call.caller.role,
        proxy_for=row.id,
        issuer=issuer_of(call, account_id),
    )
    return ClientConfig(name, url, (await call.node.replica.submit(command)).id, files)


CLIENT_CONFIG_ACTION = Action(
    "clientconfig",
    frozenset({"active"}),
    output=CLIENT_CONFIG.id,
    answer=_make,
    when=lambda call, row: row.orchestration != "cattle",
    why_forbidden=lambda call, row: why_no_delegation(call, "keys"),
    status=200,
)
