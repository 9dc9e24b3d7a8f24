"""API types that occur only inside requests and responses: the input and output of actions, and nested objects.

They have no collections.  Fields of such types are validated with these definitions.
"""

from msgspec.structs import replace

from node.api.definitions.common import LABEL_CHARS
from node.api.definitions.definition import Definition, Field, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UPDATE
from node.api.definitions.launch import LAUNCH_CONFIG
from node.api.definitions.releases import RELEASE_KEY
from node.state.units import MAX_SIDEKICKS


def _input_type(id_: str, /, **fields: Field) -> Definition:
    """Define a type that clients send."""
    return Definition(id=id_, plural=f"{id_}s", fields=fields, acl={"admin": "c", "project": "c"})


def _output_type(id_: str, /, **fields: Field) -> Definition:
    """Define a type that clients receive, or the input of an action that is never available."""
    return Definition(id=id_, plural=f"{id_}s", fields=fields, acl={"admin": "", "project": ""})


def _batches() -> dict[str, Field]:
    return {
        "batchSize": define("int", CREATE | NULLABLE, default=1, min=1),
        "intervalMillis": define("int", CREATE | NULLABLE, default=2000, min=100),
    }


_ABANDON_DATA = define(
    "array[string]",
    CREATE | NULLABLE,
    description="the volumes and paths that the new containers may lack; a refusal lists them in `missing`",
)
_MONITOR = "how long each batch, also the last, must keep running; with rollbackAfterMillis, a crash rolls back"
_ROLLBACK_AFTER = "how long new containers may take to run and be healthy before a rollback; null for no limit"

SECONDARY_LAUNCH_CONFIG = Definition(
    id="secondaryLaunchConfig",
    plural="secondaryLaunchConfigs",
    fields={
        **LAUNCH_CONFIG.fields,
        "name": define("string", CREATE | REQUIRED, min_length=1, max_length=63, valid_chars=LABEL_CHARS),
    },
    acl={"admin": "c", "project": "c"},
)
"""The configuration of a sidekick: an extra container that runs next to each main container of a service."""

_SERVICES = (
    _input_type(
        "serviceLink",
        name=define("string", CREATE | NULLABLE, valid_chars="a-zA-Z0-9-._/"),
        serviceId=define("reference[service]", CREATE | REQUIRED),
        uuid=define("string"),
    ),
    _input_type("addRemoveServiceLinkInput", serviceLink=define("serviceLink", CREATE | REQUIRED)),
    _input_type("setServiceLinksInput", serviceLinks=define("array[serviceLink]", CREATE | NULLABLE)),
    _input_type(
        "loadBalancerServiceLink",
        ports=define("array[string]", CREATE | NULLABLE),
        serviceId=define("reference[service]", CREATE | REQUIRED),
        uuid=define("string"),
    ),
    _output_type(
        "addRemoveLoadBalancerServiceLinkInput", serviceLink=define("loadBalancerServiceLink", CREATE | REQUIRED)
    ),
    _output_type(
        "setLoadBalancerServiceLinksInput", serviceLinks=define("array[loadBalancerServiceLink]", CREATE | NULLABLE)
    ),
    _input_type("rollingRestartStrategy", **_batches()),
    _input_type("serviceRestart", rollingRestartStrategy=define("rollingRestartStrategy", CREATE | REQUIRED)),
    _output_type("serviceUpgradeStrategy", **_batches()),
    _input_type(
        "inServiceUpgradeStrategy",
        **_batches(),
        abandonData=_ABANDON_DATA,
        digestsOfVersion=define(
            "int",
            CREATE | NULLABLE,
            description="the number of a `launchVersion` whose image digests to use instead of the newest",
        ),
        ifLaunchVersion=define(
            "int",
            CREATE | NULLABLE,
            description="the `launchVersion` that the client has read; 412 if the launch configs have changed since",
        ),
        launchConfig=define("launchConfig", CREATE | NULLABLE),
        monitorMillis=define("int", CREATE | NULLABLE, min=0, description=_MONITOR),
        startTogether=define(
            "boolean", CREATE | NULLABLE, description="whether all new containers are one batch, if they start first"
        ),
        newAfterIndex=define(
            "int",
            NULLABLE,
            description="the service's createIndex when the upgrade began; new containers have a higher one",
        ),
        newUntilIndex=define(
            "int", NULLABLE, description="the service's createIndex when the rollback began; null without a rollback"
        ),
        previousImageDigests=define("map[string]", description="the image digests that a rollback restores"),
        previousLaunchConfig=define("launchConfig", NULLABLE),
        previousSecondaryLaunchConfigs=define("array[secondaryLaunchConfig]"),
        rollbackAfterMillis=define("int", CREATE | NULLABLE, min=1000, description=_ROLLBACK_AFTER),
        secondaryLaunchConfigs=define("array[secondaryLaunchConfig]", CREATE, max_items=MAX_SIDEKICKS),
        skipDependencies=define(
            "array[string]",
            CREATE | NULLABLE,
            description="the services in `dependsOn` that this upgrade does not wait for",
        ),
        startFirst=define("boolean", CREATE, default=False),
    ),
    _input_type(
        "toServiceUpgradeStrategy",
        **_batches(),
        finalScale=define("int", CREATE | NULLABLE, default=1, min=1),
        toServiceId=define("reference[service]", CREATE),
        updateLinks=define("boolean", CREATE),
    ),
    _input_type(
        "serviceUpgrade",
        finished=define("boolean", description="whether the upgrade is over, so that it cannot be rolled back"),
        inServiceStrategy=define("inServiceUpgradeStrategy", CREATE | NULLABLE),
        toServiceStrategy=define("toServiceUpgradeStrategy", CREATE | NULLABLE),
    ),
    _input_type("recreateOnQuorumStrategyConfig", quorum=define("int", CREATE | NULLABLE | REQUIRED)),
    _input_type(
        "instanceHealthCheck",
        healthyThreshold=define("int", CREATE | NULLABLE),
        initializingTimeout=define("int", CREATE | NULLABLE),
        interval=define("int", CREATE | NULLABLE, min=500),
        name=define("string", CREATE | UPDATE | NULLABLE),
        port=define("int", CREATE | NULLABLE | REQUIRED, min=1, max=65535),
        recreateOnQuorumStrategyConfig=define("recreateOnQuorumStrategyConfig", CREATE | NULLABLE),
        reinitializingTimeout=define("int", CREATE | NULLABLE),
        requestLine=define("string", CREATE | NULLABLE, max_length=1024),
        responseTimeout=define("int", CREATE | NULLABLE),
        strategy=define(
            "enum", CREATE | NULLABLE, default="recreate", options=("none", "recreate", "recreateOnQuorum")
        ),
        unhealthyThreshold=define("int", CREATE | NULLABLE),
    ),
)

_STACKS = (
    _output_type("addOutputsInput", outputs=define("map[string]", CREATE | REQUIRED)),
    _input_type(
        "environmentUpgrade",
        abandonData=_ABANDON_DATA,
        dockerCompose=define("string", CREATE, is_private=True),
        environment=define(
            "map[string]", CREATE, description="the variables to add or change; the others keep their values"
        ),
        externalId=define("string", CREATE),
        keepOld=define(
            "boolean", CREATE, description="whether a release keeps the old containers until `finishupgrade`"
        ),
        rancherCompose=define("string", CREATE, is_private=True),
        releaseKey=replace(
            RELEASE_KEY, description="makes it a release with this key, which is rolled back if it fails"
        ),
    ),
    _input_type(
        "servicesPortRange",
        endPort=define("int", CREATE | UPDATE | NULLABLE | REQUIRED, min=1, max=65535),
        startPort=define("int", CREATE | UPDATE | NULLABLE | REQUIRED, min=1, max=65535),
    ),
)

_CONTAINERS = (
    _input_type(
        "containerMigration",
        hostId=define(
            "reference[host]",
            CREATE | NULLABLE,
            description="the host to move the container to; null cancels an earlier request",
        ),
    ),
    _input_type(
        "hostEvacuation",
        deadlineMillis=define(
            "int",
            CREATE | NULLABLE,
            min=0,
            description="the time from now until remaining containers are stopped; null keeps the current deadline",
        ),
    ),
    _input_type(
        "dockerBuild",
        context=define("string", CREATE | NULLABLE),
        dockerfile=define("string", CREATE | NULLABLE),
        forcerm=define("boolean", CREATE),
        nocache=define("boolean", CREATE),
        remote=define("string", CREATE | NULLABLE),
        rm=define("boolean", CREATE),
    ),
    _input_type("setLabelsInput", labels=define("json", CREATE)),
    _output_type("instanceConsole", kind=define("string"), password=define("string"), url=define("string")),
    _output_type("instanceConsoleInput"),
    _input_type("ipAddressAssociateInput", ipAddressId=define("reference[ipAddress]", CREATE)),
    _input_type(
        "virtualMachineDisk",
        driver=define("string", CREATE),
        name=define("string", CREATE | NULLABLE, min_length=2, valid_chars="a-z0-9_.-"),
        opts=define("map[string]", CREATE),
        root=define("boolean", CREATE),
        size=define("string", CREATE, default="40g"),
    ),
)

_BALANCERS = (
    _input_type(
        "haproxyConfig",
        **{name: define("string", CREATE | UPDATE | NULLABLE, is_private=True) for name in ("defaults", "global")},
    ),
    _input_type(
        "loadBalancerCookieStickinessPolicy",
        cookie=define("string", CREATE | UPDATE),
        domain=define("string", CREATE | UPDATE),
        indirect=define("boolean", CREATE | UPDATE | NULLABLE),
        mode=define("enum", CREATE | UPDATE, options=("rewrite", "insert", "prefix")),
        name=define("string", CREATE | UPDATE),
        nocache=define("boolean", CREATE | UPDATE | NULLABLE),
        postonly=define("boolean", CREATE | UPDATE | NULLABLE),
    ),
    _input_type(
        "loadBalancerAppCookieStickinessPolicy",
        cookie=define("string", CREATE | UPDATE | REQUIRED),
        maxLength=define("int", CREATE | UPDATE | NULLABLE | REQUIRED),
        mode=define("enum", CREATE | UPDATE, options=("path_parameters", "query_string")),
        name=define("string", CREATE | UPDATE),
        prefix=define("boolean", CREATE | UPDATE | NULLABLE),
        requestLearn=define("boolean", CREATE | UPDATE | NULLABLE),
        timeout=define("int", CREATE | UPDATE | NULLABLE | REQUIRED),
    ),
    _input_type(
        "loadBalancerConfig",
        haproxyConfig=define("haproxyConfig", CREATE | UPDATE | NULLABLE),
        lbCookieStickinessPolicy=define("loadBalancerCookieStickinessPolicy", CREATE | UPDATE | NULLABLE),
    ),
)

PAYLOADS: tuple[Definition, ...] = (SECONDARY_LAUNCH_CONFIG, *_SERVICES, *_STACKS, *_CONTAINERS, *_BALANCERS)
"""All API types of this module."""
