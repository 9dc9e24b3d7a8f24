"""How traffic reaches services: the port rules of load balancers, domains, and targets outside the cluster."""

from typing import Literal

import msgspec

from node.model.health import HealthCheck

ListenerProtocol = Literal["http", "https", "tcp", "tls"]
"""The protocol of a balancer's listener.  `https` and `tls` terminate TLS at the balancer."""
TargetProtocol = Literal["http", "h2c", "https"]
"""What the containers behind a domain speak. `h2c` is HTTP/2 without TLS, as gRPC servers use it."""


class PortRule(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Where a balancer sends what arrives at one of its ports: the portRule of Rancher 1.2."""

    protocol: ListenerProtocol = "http"
    source_port: int
    """The port on which HAProxy listens in its container; the launch config says whether hosts publish it."""
    hostname: str = ""
    """Lower-case; may be `*.example.com` or `example.*`.  Empty: any."""
    path: str = ""
    """A prefix; empty: any."""
    service_id: int | None = None
    selector: str = ""
    """Instead of `service_id`: all services whose launch config has matching labels."""
    target_port: int
    priority: int = 0
    """The order of matching, from 1 upwards. Rules with 0 come last, the most specific first."""
    send_proxy: bool = False
    """Whether targets get the client's address by the PROXY protocol."""


class Stickiness(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A cookie that keeps a client with one target: the API's lbCookieStickinessPolicy, HAProxy's `cookie`."""

    name: str | None = None
    cookie: str | None = None
    domain: str | None = None
    mode: Literal["insert", "rewrite", "prefix"] = "insert"
    indirect: bool = False
    nocache: bool = False
    postonly: bool = False


class BalancerConfig(
    msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True
):
    """The balancer-specific settings of a service.  Changing them does not recreate containers."""

    port_rules: tuple[PortRule, ...] = ()
    """The explicit rules; node.state.traffic.port_rules adds those derived from links and domains."""
    certificate_ids: tuple[int, ...] = ()
    default_certificate_id: int | None = None
    stickiness: Stickiness | None = None
    custom_global: str = ""
    """Extra lines for HAProxy's section `global`. Setting them is a privileged operation."""
    custom_defaults: str = ""
    """The same for `defaults`."""
    is_built_in: bool = False
    """Whether this is the balancer that Corral itself runs to serve the environment's domains."""


class DomainOptions(
    msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True, rename="camel"
):
    """How the built-in balancer treats a domain's requests. Fields are named like the keys in compose files."""

    plain_http: bool = False
    """Whether port 80 serves the domain too, instead of redirecting to HTTPS."""
    allow: tuple[str, ...] = ()
    """The IP addresses and CIDR ranges of the visitors who are let in; empty: all."""
    basic_auth: tuple[str, ...] = ()
    """The users who are let in, each as `name:bcrypt hash`; empty: no login."""
    rate_limit: int = 0
    """The requests per minute that each host accepts from one visitor; 0: no limit."""
    redirect: str = ""
    """`[scheme://]name[:port]` of the site to which requests are redirected, with their path and query."""
    strip_prefix: bool = False
    """Whether the domain's path is removed from the requests."""
    log_requests: bool = False
    """Whether requests are written to the balancer's log."""
    certificate: str = ""
    """The name of the uploaded certificate that is served for the host name and all its paths; empty: order one."""
    protocol: TargetProtocol = "http"
    """The protocol between the balancer and the containers."""


NO_OPTIONS = DomainOptions()


class Domain(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A host name under which the built-in balancer publishes a service with HTTPS."""

    name: str
    """Lower-case ASCII, without the last dot."""
    port: int = 80
    """The target port in the service's containers."""
    path: str = ""
    """A prefix; empty: the whole site."""
    custom_options: DomainOptions | None = None
    """None if no option is set."""

    @property
    def options(self) -> DomainOptions:
        return self.custom_options or NO_OPTIONS

    def with_options(self, options: DomainOptions) -> Domain:
        """Return this domain with `options` in place of its own."""
        return msgspec.structs.replace(self, custom_options=None if options == NO_OPTIONS else options)


class ExternalTarget(
    msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True
):
    """What an external service stands for: addresses or a host name, never both."""

    addresses: tuple[str, ...] = ()
    hostname: str = ""
    health_check: HealthCheck | None = None
