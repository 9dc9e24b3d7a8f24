"""Types that occur only inside requests and answers: the input and output of actions, and parts of resources.

They have no lists.  Fields of such types are checked with these definitions.
"""

from node.api.definitions.common import LABEL_CHARS
from node.api.definitions.definition import Definition, Field, define
from node.api.definitions.launch import LAUNCH_CONFIG
from node.state.units import MAX_SIDEKICKS


def _taken(id_: str, /, **fields: Field) -> Definition:
    """Define a type that clients send."""
    return Definition(id=id_, plural=f"{id_}s", fields=fields, acl={"admin": "c", "project": "c"})


def _given(id_: str, /, **fields: Field) -> Definition:
    """Define a type that clients receive, or the input of an action that is never available."""
    return Definition(id=id_, plural=f"{id_}s", fields=fields, acl={"admin": "", "project": ""})


def _batches() -> dict[str, Field]:
    return {
        "batchSize": define("int", "cN", default=1, min=1),
        "intervalMillis": define("int", "cN", default=2000, min=100),
    }


_ABANDON_DATA = define("boolean", "cN", description="needed if new containers lack data that the old ones write to")
_MONITOR = "how long each batch, also the last one, must keep running; with rollbackAfterMillis a crash rolls back"
_ROLLBACK_AFTER = (
    "new containers that do not run, or are not healthy, for so long take the upgrade back; null: people do"
)

SECONDARY_LAUNCH_CONFIG = Definition(
    id="secondaryLaunchConfig",
    plural="secondaryLaunchConfigs",
    fields={
        **LAUNCH_CONFIG.fields,
        "name": define("string", "cR", min_length=1, max_length=63, valid_chars=LABEL_CHARS),
    },
    acl={"admin": "c", "project": "c"},
)

_SERVICES = (
    _taken(
        "serviceLink",
        name=define("string", "cN", valid_chars="a-zA-Z0-9-._/"),
        serviceId=define("reference[service]", "cR"),
        uuid=define("string"),
    ),
    _taken("addRemoveServiceLinkInput", serviceLink=define("serviceLink", "cR")),
    _taken("setServiceLinksInput", serviceLinks=define("array[serviceLink]", "cN")),
    _taken(
        "loadBalancerServiceLink",
        ports=define("array[string]", "cN"),
        serviceId=define("reference[service]", "cR"),
        uuid=define("string"),
    ),
    _given("addRemoveLoadBalancerServiceLinkInput", serviceLink=define("loadBalancerServiceLink", "cR")),
    _given("setLoadBalancerServiceLinksInput", serviceLinks=define("array[loadBalancerServiceLink]", "cN")),
    _taken("rollingRestartStrategy", **_batches()),
    _taken("serviceRestart", rollingRestartStrategy=define("rollingRestartStrategy", "cR")),
    _given("serviceUpgradeStrategy", **_batches()),
    _taken(
        "inServiceUpgradeStrategy",
        **_batches(),
        abandonData=_ABANDON_DATA,
        digestsOfVersion=define("int", "cN", description="a launchVersion whose digests to use, not the newest"),
        launchConfig=define("launchConfig", "cN"),
        monitorMillis=define("int", "cN", min=0, description=_MONITOR),
        newAfterIndex=define("int", "N", description="its new containers have a higher createIndex"),
        newUntilIndex=define("int", "N", description="and, once it is rolled back, none above this one"),
        previousImageDigests=define("map[string]", description="those that a rollback restores"),
        previousLaunchConfig=define("launchConfig", "N"),
        previousSecondaryLaunchConfigs=define("array[secondaryLaunchConfig]"),
        rollbackAfterMillis=define("int", "cN", min=1000, description=_ROLLBACK_AFTER),
        secondaryLaunchConfigs=define("array[secondaryLaunchConfig]", "c", max_items=MAX_SIDEKICKS),
        skipDependencies=define("array[string]", "cN", description="names in dependsOn that it does not wait for"),
        startFirst=define("boolean", "c", default=False),
    ),
    _taken(
        "toServiceUpgradeStrategy",
        **_batches(),
        finalScale=define("int", "cN", default=1, min=1),
        toServiceId=define("reference[service]", "c"),
        updateLinks=define("boolean", "c"),
    ),
    _taken(
        "serviceUpgrade",
        inServiceStrategy=define("inServiceUpgradeStrategy", "cN"),
        toServiceStrategy=define("toServiceUpgradeStrategy", "cN"),
    ),
    _taken("recreateOnQuorumStrategyConfig", quorum=define("int", "cNR")),
    _taken(
        "instanceHealthCheck",
        healthyThreshold=define("int", "cN"),
        initializingTimeout=define("int", "cN"),
        interval=define("int", "cN", min=500),
        name=define("string", "cuN"),
        port=define("int", "cNR", min=1, max=65535),
        recreateOnQuorumStrategyConfig=define("recreateOnQuorumStrategyConfig", "cN"),
        reinitializingTimeout=define("int", "cN"),
        requestLine=define("string", "cN", max_length=1024),
        responseTimeout=define("int", "cN"),
        strategy=define("enum", "cN", default="recreate", options=("none", "recreate", "recreateOnQuorum")),
        unhealthyThreshold=define("int", "cN"),
    ),
)

_STACKS = (
    _given("addOutputsInput", outputs=define("map[string]", "cR")),
    _taken(
        "environmentUpgrade",
        abandonData=_ABANDON_DATA,
        dockerCompose=define("string", "c", is_private=True),
        environment=define("map[string]", "c", description="variables to add or change; the others stay"),
        externalId=define("string", "c"),
        rancherCompose=define("string", "c", is_private=True),
    ),
    _taken(
        "servicesPortRange",
        endPort=define("int", "cuNR", min=1, max=65535),
        startPort=define("int", "cuNR", min=1, max=65535),
    ),
)

_CONTAINERS = (
    _taken("containerMigration", hostId=define("reference[host]", "cN")),
    _taken("hostEvacuation", deadlineMillis=define("int", "cN", min=0)),
    _taken(
        "dockerBuild",
        context=define("string", "cN"),
        dockerfile=define("string", "cN"),
        forcerm=define("boolean", "c"),
        nocache=define("boolean", "c"),
        remote=define("string", "cN"),
        rm=define("boolean", "c"),
    ),
    _taken("setLabelsInput", labels=define("json", "c")),
    _given("instanceConsole", kind=define("string"), password=define("string"), url=define("string")),
    _given("instanceConsoleInput"),
    _taken("ipAddressAssociateInput", ipAddressId=define("reference[ipAddress]", "c")),
    _taken(
        "virtualMachineDisk",
        driver=define("string", "c"),
        name=define("string", "cN", min_length=2, valid_chars="a-z0-9_.-"),
        opts=define("map[string]", "c"),
        root=define("boolean", "c"),
        size=define("string", "c", default="40g"),
    ),
)

_BALANCERS = (
    _taken("haproxyConfig", **{name: define("string", "cuN", is_private=True) for name in ("defaults", "global")}),
    _taken(
        "loadBalancerCookieStickinessPolicy",
        cookie=define("string", "cu"),
        domain=define("string", "cu"),
        indirect=define("boolean", "cuN"),
        mode=define("enum", "cu", options=("rewrite", "insert", "prefix")),
        name=define("string", "cu"),
        nocache=define("boolean", "cuN"),
        postonly=define("boolean", "cuN"),
    ),
    _taken(
        "loadBalancerAppCookieStickinessPolicy",
        cookie=define("string", "cuR"),
        maxLength=define("int", "cuNR"),
        mode=define("enum", "cu", options=("path_parameters", "query_string")),
        name=define("string", "cu"),
        prefix=define("boolean", "cuN"),
        requestLearn=define("boolean", "cuN"),
        timeout=define("int", "cuNR"),
    ),
    _taken(
        "loadBalancerConfig",
        haproxyConfig=define("haproxyConfig", "cuN"),
        lbCookieStickinessPolicy=define("loadBalancerCookieStickinessPolicy", "cuN"),
    ),
)

PAYLOADS: tuple[Definition, ...] = (SECONDARY_LAUNCH_CONFIG, *_SERVICES, *_STACKS, *_CONTAINERS, *_BALANCERS)
