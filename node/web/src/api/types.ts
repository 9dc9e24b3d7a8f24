// The resources of the API.  Generated from its definitions by scripts/docs: do not change it by hand.

export interface Resource {
  readonly id: string;
  readonly type: string;
  readonly links: Readonly<Record<string, string>>;
  readonly actions: Readonly<Record<string, string>>;
}

export interface Account extends Resource {
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly externalId: string | null;
  readonly externalIdType: string | null;
  readonly identity: string;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface ActiveSetting extends Resource {
  readonly activeValue: unknown;
  readonly inDb: boolean;
  readonly name: string;
  readonly source: string;
  readonly value: string;
}

export interface AddOutputsInput extends Resource {
  readonly outputs: Readonly<Record<string, string>>;
}

export interface AddRemoveLoadBalancerServiceLinkInput extends Resource {
  readonly serviceLink: LoadBalancerServiceLink;
}

export interface AddRemoveServiceLinkInput extends Resource {
  readonly serviceLink: ServiceLink;
}

export interface Agent extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly kind: string | null;
  readonly managedConfig: boolean;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "reconnecting" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uri: string | null;
  readonly uuid: string | null;
}

export interface AlertReceiver extends Resource {
  readonly accountId: string | null;
  readonly authority: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly criticalOnly: boolean;
  readonly delivered: string | null;
  readonly deliveredTS: number | null;
  readonly description: string | null;
  readonly error: string | null;
  readonly format: "json" | "slack" | "ntfy" | "mail";
  readonly from: string | null;
  readonly kind: string | null;
  readonly name: string;
  readonly password: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "active" | "removed";
  readonly target: string;
  readonly to: readonly string[] | null;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly url: string | null;
  readonly username: string | null;
  readonly uuid: string | null;
  readonly waiting: number;
}

export interface AlertSilence extends Resource {
  readonly accountId: string | null;
  readonly byAdmin: boolean;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly problem: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly seconds: number;
  readonly state: "active" | "expired" | "removed";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly until: string | null;
  readonly untilTS: number | null;
  readonly uuid: string | null;
}

export interface Amazonec2Config extends Resource {
  readonly accessKey: string | null;
  readonly ami: string | null;
  readonly deviceName: string | null;
  readonly endpoint: string | null;
  readonly iamInstanceProfile: string | null;
  readonly instanceType: string | null;
  readonly keypairName: string | null;
  readonly monitoring: boolean | null;
  readonly privateAddressOnly: boolean | null;
  readonly region: string | null;
  readonly requestSpotInstance: string | null;
  readonly rootSize: string | null;
  readonly secretKey: string | null;
  readonly securityGroup: string | null;
  readonly sessionToken: string | null;
  readonly spotPrice: string | null;
  readonly sshKeypath: string | null;
  readonly sshUser: string | null;
  readonly subnetId: string | null;
  readonly tags: string | null;
  readonly useEbsOptimizedInstance: boolean | null;
  readonly usePrivateAddress: string | null;
  readonly volumeType: string | null;
  readonly vpcId: string | null;
  readonly zone: string | null;
}

export interface ApiKey extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly createdBy: string | null;
  readonly description: string | null;
  readonly expires: string | null;
  readonly expiresTS: number | null;
  readonly kind: string | null;
  readonly metricsOnly: boolean;
  readonly name: string | null;
  readonly publicValue: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly role: "member" | "restricted" | "readonly" | null;
  readonly secretValue: string | null;
  readonly stackId: string | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly whyRefused: string | null;
}

export interface ArchivePart extends Resource {
  readonly data: string;
  readonly digest: string;
  readonly offset: number;
}

export interface AuditLog extends Resource {
  readonly accountId: string | null;
  readonly authType: "AdminAuth" | "BasicAuth" | "RegistrationToken" | "TokenAccount" | "TokenAuth" | null;
  readonly authenticatedAsAccountId: string | null;
  readonly authenticatedAsIdentityId: string | null;
  readonly clientIp: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly eventType: string | null;
  readonly hostId: string | null;
  readonly kind: string | null;
  readonly previousObject: string;
  readonly projectName: string | null;
  readonly requestObject: string;
  readonly resourceId: number | null;
  readonly resourceName: string | null;
  readonly resourceType: string | null;
  readonly responseCode: string;
  readonly responseObject: string;
  readonly serviceNames: readonly string[];
}

export interface AzureConfig extends Resource {
  readonly clientId: string | null;
  readonly clientSecret: string | null;
  readonly dockerPort: string | null;
  readonly dockerSwarmMasterPort: string | null;
  readonly endpoint: string | null;
  readonly image: string | null;
  readonly location: string | null;
  readonly password: string | null;
  readonly publishSettingsFile: string | null;
  readonly size: string | null;
  readonly sshPort: string | null;
  readonly subscriptionCert: string | null;
  readonly subscriptionId: string | null;
  readonly tenantId: string | null;
  readonly username: string | null;
}

export interface BackupRepository extends Resource {
  readonly accessKey: string | null;
  readonly accountId: string | null;
  readonly backup: Readonly<Record<string, string>> | null;
  readonly checkFailure: string | null;
  readonly checked: string | null;
  readonly checkedTS: number | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly defaultBackup: Readonly<Record<string, string>>;
  readonly description: string | null;
  readonly kind: string | null;
  readonly knownHosts: string | null;
  readonly location: string;
  readonly name: string | null;
  readonly password: string | null;
  readonly region: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly secretKey: string | null;
  readonly sshKey: string | null;
  readonly state: "active" | "removed";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface BackupVolumeList extends Resource {
  readonly volumes: readonly unknown[];
}

export interface Balance extends Resource {
  readonly moves: readonly unknown[];
}

export interface BuildImageInput extends Resource {
  readonly aliases: readonly string[];
  readonly args: Readonly<Record<string, string>>;
  readonly dockerfile: string;
  readonly extraHosts: readonly string[];
  readonly hasSecrets: boolean;
  readonly labels: Readonly<Record<string, string>>;
  readonly name: string;
  readonly needsBuildkit: boolean;
  readonly network: "default" | "host" | "none";
  readonly noCache: boolean;
  readonly pull: boolean;
  readonly remote: string;
  readonly target: string;
}

export interface CatalogSource extends Resource {
  readonly accountId: string | null;
  readonly branch: string | null;
  readonly commit: string;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly error: string | null;
  readonly fetched: string | null;
  readonly fetchedTS: number | null;
  readonly kind: string | null;
  readonly name: string;
  readonly password: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "active" | "removed";
  readonly templateCount: number;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly url: string;
  readonly username: string | null;
  readonly uuid: string | null;
}

export interface Certificate extends Resource {
  readonly CN: string;
  readonly accountId: string | null;
  readonly algorithm: string;
  readonly cert: string;
  readonly certChain: string | null;
  readonly certFingerprint: string;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly expiresAt: string;
  readonly issuedAt: string;
  readonly issuer: string;
  readonly key: string;
  readonly keySize: number;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly serialNumber: string;
  readonly state: "activating" | "active" | "removed" | "removing" | "requested" | "updating-active";
  readonly subjectAlternativeNames: readonly string[];
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly version: string;
}

export interface ChangeEffect extends Resource {
  readonly count: number;
  readonly fate: "breaks" | "goes" | "comes" | "stays";
  readonly kind: "member" | "apiKey" | "stack" | "service" | "stoppedService" | "container" | "domain" | "port" | "rule" | "unservedPort" | "link" | "release" | "webhook" | "gitSource" | "standby" | "secret" | "certificate" | "registry" | "backupRepository" | "volume" | "anonymousVolume";
  readonly names: readonly string[];
}

export interface ChangeMemberInput extends Resource {
  readonly externalId: string;
  readonly externalIdType: "github_user" | "github_org" | "github_team" | "rancher_id" | "ldap_user" | "ldap_group" | "openldap_user" | "openldap_group" | "oidc_user" | "oidc_group" | null;
  readonly role: "member" | "owner" | "readonly" | "restricted" | null;
}

export interface ChangePlan extends Resource {
  readonly effects: readonly ChangeEffect[];
}

export interface ChangeSecretInput extends Resource {
  readonly newSecret: string;
  readonly oldSecret: string;
  readonly secondFactor: string | null;
}

export interface ClientConfig extends Resource {
  readonly files: Readonly<Record<string, string>>;
  readonly keyId: string;
  readonly name: string;
  readonly url: string;
}

export interface CloneDataPlan extends Resource {
  readonly snapshots: readonly unknown[];
  readonly tasks: readonly unknown[];
  readonly warnings: readonly string[];
}

export interface CloneInput extends Resource {
  readonly forRestore: boolean;
  readonly name: string;
  readonly planData: boolean;
}

export interface ClonePlan extends Resource {
  readonly leftOut: readonly string[];
  readonly restores: CloneDataPlan | null;
  readonly services: readonly string[];
  readonly volumes: Readonly<Record<string, string>>;
  readonly warnings: readonly string[];
}

export interface CloudOffers extends Resource {
  readonly images: readonly unknown[];
  readonly regions: readonly unknown[];
  readonly sizes: readonly unknown[];
}

export interface CloudOffersInput extends Resource {
  readonly amazonec2Config: Amazonec2Config | null;
  readonly azureConfig: AzureConfig | null;
  readonly digitaloceanConfig: DigitaloceanConfig | null;
  readonly hetznerConfig: HetznerConfig | null;
  readonly keysFrom: string | null;
}

export interface CloudProvider extends Resource {
  readonly name: string;
}

export interface Cluster extends Resource {
  readonly accessControl: "open" | "closed";
  readonly alarms: readonly string[];
  readonly appliedIndex: number;
  readonly authority: ClusterAuthority | null;
  readonly backups: readonly StateBackup[] | null;
  readonly caDigest: string;
  readonly commitIndex: number;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly featureLevel: number;
  readonly fenced: boolean;
  readonly isolatedSince: string | null;
  readonly isolatedSinceTS: number | null;
  readonly keyRotation: KeyRotation | null;
  readonly kind: string | null;
  readonly leader: string | null;
  readonly learners: readonly string[];
  readonly members: readonly ClusterMember[];
  readonly nodeId: string;
  readonly overlay: Readonly<Record<string, string>>;
  readonly paused: boolean;
  readonly plainHttp: "anywhere" | "loopback";
  readonly refused: Readonly<Record<string, number>>;
  readonly role: string;
  readonly snapshotIndex: number;
  readonly snapshotted: string | null;
  readonly snapshottedTS: number | null;
  readonly spareVoters: number;
  readonly staleSince: string | null;
  readonly staleSinceTS: number | null;
  readonly state: "active";
  readonly term: number;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly upgrade: ClusterUpgrade | null;
  readonly uuid: string | null;
  readonly voters: readonly string[];
}

export interface ClusterAuthority extends Resource {
  readonly advice: readonly string[];
  readonly certificate: string;
  readonly memberUrl: string;
  readonly phase: "asked" | "trust" | "issue" | "drop" | "done";
  readonly progress: string | null;
  readonly without: readonly string[];
}

export interface ClusterMember extends Resource {
  readonly address: string | null;
  readonly apiPort: number | null;
  readonly featureLevel: number | null;
  readonly heardAgo: number | null;
  readonly hostId: string | null;
  readonly hostName: string | null;
  readonly hostRole: "manager" | "worker" | null;
  readonly lag: number | null;
  readonly nodeId: string;
  readonly replication: "probe" | "replicate" | "snapshot" | null;
  readonly role: "voter" | "learner" | null;
  readonly status: "alive" | "suspect" | "dead" | "left" | null;
  readonly version: string | null;
}

export interface ClusterUpgrade extends Resource {
  readonly changesFormat: boolean;
  readonly digest: string;
  readonly hosts: readonly HostUpgrade[];
  readonly message: string | null;
  readonly number: number;
  readonly state: "upgrading" | "upgraded" | "finished" | "rolling-back" | "rolled-back" | "failed";
  readonly version: string;
}

export interface ClusterUpgradeInput extends Resource {
  readonly digest: string;
  readonly otherDigests: readonly string[] | null;
}

export interface ComposeConfig extends Resource {
  readonly dockerComposeConfig: string;
  readonly rancherComposeConfig: string;
}

export interface ComposeConfigInput extends Resource {
  readonly serviceIds: readonly string[] | null;
}

export interface ComposeProject extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly environment: Readonly<Record<string, string>>;
  readonly externalId: string | null;
  readonly healthState: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly previousEnvironment: Readonly<Record<string, string>> | null;
  readonly previousExternalId: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly serviceCount: number;
  readonly state: "activating" | "active" | "canceled-upgrade" | "canceling-rollback" | "canceling-upgrade" | "error" | "erroring" | "finishing-upgrade" | "removed" | "removing" | "requested" | "rolling-back" | "updating-active" | "upgraded" | "upgrading";
  readonly templates: Readonly<Record<string, string>>;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly warnings: readonly string[];
}

export interface ComposeService extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly environmentId: string;
  readonly externalId: string | null;
  readonly fqdn: string | null;
  readonly healthState: string | null;
  readonly kind: string | null;
  readonly launchConfig: LaunchConfig | null;
  readonly name: string | null;
  readonly publicEndpoints: readonly PublicEndpoint[] | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly scale: number;
  readonly selectorContainer: string | null;
  readonly selectorLink: string | null;
  readonly startOnCreate: boolean | null;
  readonly state: "activating" | "active" | "canceled-rollback" | "canceled-upgrade" | "canceling-rollback" | "canceling-upgrade" | "deactivating" | "finishing-upgrade" | "inactive" | "registering" | "removed" | "removing" | "requested" | "restarting" | "rolling-back" | "updating-active" | "updating-inactive" | "upgraded" | "upgrading";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly vip: string | null;
}

export interface ContactInput extends Resource {
  readonly addresses: readonly string[];
}

export interface Container extends Resource {
  readonly accountId: string | null;
  readonly build: DockerBuild | null;
  readonly capAdd: readonly string[] | null;
  readonly capDrop: readonly string[] | null;
  readonly cgroupParent: string | null;
  readonly command: readonly string[] | null;
  readonly completions: number;
  readonly condition: "down" | "failed" | "unknown" | "stuck" | "unhealthy" | "degraded" | "changing" | "ok" | "completed" | "stopped";
  readonly count: number | null;
  readonly cpuPeriod: number | null;
  readonly cpuQuota: number | null;
  readonly cpuSet: string | null;
  readonly cpuShares: number | null;
  readonly createIndex: number | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly dataVolumeMounts: Readonly<Record<string, string>> | null;
  readonly dataVolumes: readonly string[] | null;
  readonly dataVolumesFrom: readonly string[] | null;
  readonly deploymentUnitUuid: string | null;
  readonly description: string | null;
  readonly deviceCgroupRules: readonly string[] | null;
  readonly deviceRequests: readonly DeviceRequest[] | null;
  readonly devices: readonly string[] | null;
  readonly dns: readonly string[] | null;
  readonly dnsOpt: readonly string[] | null;
  readonly dnsSearch: readonly string[] | null;
  readonly domainName: string | null;
  readonly entryPoint: readonly string[] | null;
  readonly environment: Readonly<Record<string, string>>;
  readonly environmentId: string | null;
  readonly exitCause: "exited" | "out-of-memory" | "no-program" | "twin" | null;
  readonly exitCode: number | null;
  readonly exitReason: string | null;
  readonly expose: readonly string[] | null;
  readonly externalId: string | null;
  readonly extraHosts: readonly string[] | null;
  readonly fileNotices: Readonly<Record<string, string>> | null;
  readonly finishedAt: string | null;
  readonly finishedAtTS: number | null;
  readonly firstRunning: string | null;
  readonly firstRunningTS: number | null;
  readonly groupAdd: readonly string[] | null;
  readonly healthCheck: InstanceHealthCheck | null;
  readonly healthCmd: readonly string[] | null;
  readonly healthIntervalMillis: number | null;
  readonly healthRetries: number | null;
  readonly healthStartIntervalMillis: number | null;
  readonly healthStartPeriodMillis: number | null;
  readonly healthState: "initializing" | "reinitializing" | "healthy" | "unhealthy" | "updating-healthy" | "updating-unhealthy" | null;
  readonly healthTimeoutMillis: number | null;
  readonly hostId: string | null;
  readonly hostPrivileges: readonly string[];
  readonly hostname: string | null;
  readonly imageDigest: string | null;
  readonly imageUuid: string | null;
  readonly instanceLinks: Readonly<Record<string, string>> | null;
  readonly ipcMode: "host" | "private" | "shareable" | "none" | null;
  readonly kind: string | null;
  readonly labels: Readonly<Record<string, string>>;
  readonly logConfig: LogConfig | null;
  readonly lxcConf: Readonly<Record<string, string>> | null;
  readonly memory: number | null;
  readonly memoryReservation: number | null;
  readonly memorySwap: number | null;
  readonly memorySwappiness: number | null;
  readonly milliCpuReservation: number | null;
  readonly movesToHostId: string | null;
  readonly name: string | null;
  readonly nativeContainer: boolean;
  readonly netAlias: readonly string[] | null;
  readonly networkContainerId: string | null;
  readonly networkIds: readonly string[] | null;
  readonly networkMode: "none" | "bridge" | "host" | "managed" | "container" | null;
  readonly oomKillDisable: boolean | null;
  readonly oomScoreAdj: number | null;
  readonly pidMode: "host" | null;
  readonly pidsLimit: number | null;
  readonly platform: string | null;
  readonly ports: readonly string[] | null;
  readonly primaryIpAddress: string;
  readonly privileged: boolean;
  readonly publishAllPorts: boolean;
  readonly readOnly: boolean;
  readonly registryCredentialId: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly requestedHostId: string | null;
  readonly restartPolicy: RestartPolicy | null;
  readonly runInit: boolean | null;
  readonly runtime: string | null;
  readonly secretReferences: readonly string[] | null;
  readonly secrets: readonly SecretMount[] | null;
  readonly securityOpt: readonly string[] | null;
  readonly serviceId: string | null;
  readonly shmSize: number | null;
  readonly startCount: number | null;
  readonly startOnCreate: boolean;
  readonly startedAt: string | null;
  readonly startedAtTS: number | null;
  readonly state: "creating" | "error" | "erroring" | "migrating" | "paused" | "purged" | "purging" | "removed" | "removing" | "requested" | "restarting" | "restoring" | "running" | "starting" | "stopped" | "stopping" | "updating-running" | "updating-stopped";
  readonly stdinOpen: boolean;
  readonly stopSignal: string | null;
  readonly stopTimeout: number | null;
  readonly storageOpt: Readonly<Record<string, string>> | null;
  readonly sysctls: Readonly<Record<string, string>> | null;
  readonly systemContainer: "NetworkAgent" | "LoadBalancerAgent" | null;
  readonly tmpfs: Readonly<Record<string, string>> | null;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly tty: boolean;
  readonly ulimits: readonly Ulimit[] | null;
  readonly user: string | null;
  readonly usernsMode: "host" | null;
  readonly uts: "host" | null;
  readonly uuid: string | null;
  readonly validHostIds: readonly string[] | null;
  readonly version: string;
  readonly volumeDriver: string | null;
  readonly volumeOptions: Readonly<Record<string, VolumeOptions>> | null;
  readonly workingDir: string | null;
}

export interface ContainerCopy extends Resource {
  readonly mode: "stat" | "read" | "write";
  readonly path: string;
}

export interface ContainerEvent extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly dockerInspect: unknown;
  readonly externalFrom: string | null;
  readonly externalId: string | null;
  readonly externalStatus: string | null;
  readonly externalTimestamp: number | null;
  readonly hostId: string | null;
  readonly kind: string | null;
  readonly reportedHostUuid: string | null;
  readonly state: "created" | "creating" | "removed" | "removing" | "requested";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
}

export interface ContainerExec extends Resource {
  readonly attachStdin: boolean;
  readonly attachStdout: boolean;
  readonly command: readonly string[];
  readonly environment: Readonly<Record<string, string>> | null;
  readonly tty: boolean;
  readonly user: string | null;
  readonly workingDir: string | null;
}

export interface ContainerForward extends Resource {
  readonly port: number;
}

export interface ContainerLogs extends Resource {
  readonly after: Readonly<Record<string, string>> | null;
  readonly follow: boolean;
  readonly grep: string | null;
  readonly instanceIds: readonly string[] | null;
  readonly kept: boolean;
  readonly lines: number | null;
  readonly serviceIds: readonly string[] | null;
  readonly since: string | null;
  readonly timestamps: boolean;
  readonly until: string | null;
}

export interface ContainerMigration extends Resource {
  readonly hostId: string | null;
}

export interface ContainerProxy extends Resource {
  readonly port: number | null;
  readonly scheme: "http" | "https";
}

export interface DeviceRequest extends Resource {
  readonly capabilities: readonly string[];
  readonly count: number;
  readonly deviceIds: readonly string[];
  readonly driver: string;
  readonly options: Readonly<Record<string, string>>;
}

export interface DigitaloceanConfig extends Resource {
  readonly accessToken: string | null;
  readonly backups: boolean | null;
  readonly endpoint: string | null;
  readonly image: string | null;
  readonly ipv6: boolean | null;
  readonly privateNetworking: string | null;
  readonly region: string | null;
  readonly size: string | null;
  readonly sshKeyFingerprint: string | null;
  readonly sshPort: string | null;
  readonly sshUser: string | null;
  readonly userdata: string | null;
}

export interface DisableSecondFactorInput extends Resource {
  readonly password: string;
  readonly secondFactor: string;
}

export interface DnsLookup extends Resource {
  readonly blocked: Readonly<Record<string, string>>;
  readonly forwardsTo: readonly string[];
  readonly resolvConf: string;
  readonly tries: readonly unknown[];
}

export interface DnsLookupInput extends Resource {
  readonly query: string;
}

export interface DnsProvider extends Resource {
  readonly accessKey: string | null;
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly driver: "cloudflare" | "digitalocean" | "powerdns" | "route53";
  readonly kind: string | null;
  readonly name: string;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "active" | "removed";
  readonly token: string | null;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly url: string | null;
  readonly uuid: string | null;
}

export interface DnsService extends Resource {
  readonly accountId: string | null;
  readonly anonymousVolumes: readonly string[] | null;
  readonly assignServiceIpAddress: boolean;
  readonly condition: "down" | "failed" | "unknown" | "stuck" | "unhealthy" | "degraded" | "changing" | "ok" | "completed" | "stopped";
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly domainOptions: Readonly<Record<string, DomainOptions>> | null;
  readonly domains: readonly string[] | null;
  readonly environmentId: string;
  readonly externalId: string | null;
  readonly fqdn: string | null;
  readonly healthState: string | null;
  readonly kind: string | null;
  readonly launchConfig: LaunchConfig | null;
  readonly metadata: Readonly<Record<string, unknown>> | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly retainIp: boolean | null;
  readonly selectorLink: string | null;
  readonly startOnCreate: boolean | null;
  readonly state: "activating" | "active" | "canceled-rollback" | "canceled-upgrade" | "canceling-rollback" | "canceling-upgrade" | "deactivating" | "finishing-upgrade" | "inactive" | "registering" | "removed" | "removing" | "requested" | "restarting" | "rolling-back" | "updating-active" | "updating-inactive" | "upgraded" | "upgrading";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly upgrade: ServiceUpgrade | null;
  readonly uuid: string | null;
}

export interface DockerBuild extends Resource {
  readonly context: string | null;
  readonly dockerfile: string | null;
  readonly forcerm: boolean;
  readonly nocache: boolean;
  readonly remote: string | null;
  readonly rm: boolean;
}

export interface DoctorInput extends Resource {
  readonly hostId: string | null;
}

export interface DoctorReport extends Resource {
  readonly findings: readonly unknown[];
}

export interface Domain extends Resource {
  readonly accountId: string;
  readonly certificateExpiresAt: string | null;
  readonly certificateExpiresAtTS: number | null;
  readonly certificateFailure: string | null;
  readonly certificateIssuer: string | null;
  readonly certificateRetryAt: string | null;
  readonly certificateRetryAtTS: number | null;
  readonly certificateState: "pending" | "private" | "issued" | "uploaded";
  readonly environmentId: string;
  readonly name: string;
  readonly options: DomainOptions | null;
  readonly path: string | null;
  readonly port: number;
  readonly serviceId: string;
  readonly source: "field" | "label" | "api";
  readonly state: "active" | "activating" | "degraded" | "inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly url: string;
}

export interface DomainOptions extends Resource {
  readonly allow: readonly string[] | null;
  readonly basicAuth: readonly string[] | null;
  readonly certificate: string | null;
  readonly logRequests: boolean | null;
  readonly newUser: string | null;
  readonly plainHttp: boolean | null;
  readonly protocol: "http" | "h2c" | "https" | null;
  readonly rateLimit: number | null;
  readonly redirect: string | null;
  readonly stripPrefix: boolean | null;
}

export interface EnableSecondFactorInput extends Resource {
  readonly password: string;
  readonly secondFactor: string;
  readonly secret: string;
}

export interface Environment extends Resource {
  readonly accountId: string | null;
  readonly condition: "down" | "failed" | "unknown" | "stuck" | "unhealthy" | "degraded" | "changing" | "ok" | "completed" | "stopped";
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly dockerCompose: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly externalId: string | null;
  readonly gitSourceId: string | null;
  readonly healthState: string | null;
  readonly isolated: boolean | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly outputs: Readonly<Record<string, string>> | null;
  readonly previousEnvironment: Readonly<Record<string, string>> | null;
  readonly previousExternalId: string | null;
  readonly rancherCompose: string;
  readonly redeploy: Redeploy | null;
  readonly release: ReleaseSummary | null;
  readonly releaseKey: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly standbyHostId: string | null;
  readonly standbySeconds: number | null;
  readonly startOnCreate: boolean | null;
  readonly state: "activating" | "active" | "canceled-upgrade" | "canceling-rollback" | "canceling-upgrade" | "error" | "erroring" | "finishing-upgrade" | "removed" | "removing" | "requested" | "rolling-back" | "updating-active" | "upgraded" | "upgrading";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly warnings: readonly string[];
}

export interface EnvironmentUpgrade extends Resource {
  readonly abandonData: readonly string[] | null;
  readonly dockerCompose: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly externalId: string;
  readonly keepOld: boolean;
  readonly rancherCompose: string;
  readonly releaseKey: string | null;
}

export interface EtcdRecovery extends Resource {
  readonly hostId: string | null;
  readonly hostName: string | null;
  readonly refusal: string | null;
  readonly silent: readonly string[];
  readonly snapshot: string | null;
  readonly snapshots: readonly unknown[];
  readonly written: string | null;
  readonly writtenTS: number | null;
}

export interface ExternalEvent extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly eventType: string | null;
  readonly externalId: string | null;
  readonly kind: string | null;
  readonly reportedAccountId: string | null;
  readonly state: "created" | "creating" | "removed" | "removing" | "requested";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface ExternalHostEvent extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly deleteHost: boolean;
  readonly eventType: string | null;
  readonly externalId: string | null;
  readonly hostId: string | null;
  readonly hostLabel: string | null;
  readonly kind: string | null;
  readonly reportedAccountId: string | null;
  readonly state: "created" | "creating" | "removed" | "removing" | "requested";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface ExternalService extends Resource {
  readonly accountId: string | null;
  readonly anonymousVolumes: readonly string[] | null;
  readonly condition: "down" | "failed" | "unknown" | "stuck" | "unhealthy" | "degraded" | "changing" | "ok" | "completed" | "stopped";
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly domainOptions: Readonly<Record<string, DomainOptions>> | null;
  readonly domains: readonly string[] | null;
  readonly environmentId: string;
  readonly externalId: string | null;
  readonly externalIpAddresses: readonly string[] | null;
  readonly fqdn: string | null;
  readonly healthCheck: InstanceHealthCheck | null;
  readonly healthState: string | null;
  readonly hostname: string | null;
  readonly kind: string | null;
  readonly launchConfig: LaunchConfig | null;
  readonly metadata: Readonly<Record<string, unknown>> | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly startOnCreate: boolean | null;
  readonly state: "activating" | "active" | "canceled-rollback" | "canceled-upgrade" | "canceling-rollback" | "canceling-upgrade" | "deactivating" | "finishing-upgrade" | "inactive" | "registering" | "removed" | "removing" | "requested" | "restarting" | "rolling-back" | "updating-active" | "updating-inactive" | "upgraded" | "upgrading";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly upgrade: ServiceUpgrade | null;
  readonly uuid: string | null;
}

export interface FailoverInput extends Resource {
  readonly force: boolean;
  readonly loseAfter: number;
}

export interface Forecast extends Resource {
  readonly count: number;
  readonly drained: boolean;
  readonly effects: readonly ForecastEffect[];
  readonly hostNames: readonly string[];
  readonly outages: number;
}

export interface ForecastEffect extends Resource {
  readonly advice: string | null;
  readonly kind: "quorum" | "domain" | "data" | "image" | "no-room" | "stays" | "moves";
  readonly outage: boolean;
  readonly subject: string;
  readonly toHost: string | null;
  readonly what: string;
}

export interface GitDeployment extends Resource {
  readonly author: string | null;
  readonly commit: string;
  readonly commitAuthor: string;
  readonly commitSubject: string;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly log: string | null;
  readonly logOffset: number;
  readonly message: string | null;
  readonly number: number;
  readonly redeploy: number;
  readonly state: "running" | "succeeded" | "failed";
}

export interface GitSource extends Resource {
  readonly accountId: string;
  readonly branch: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly deployKey: string | null;
  readonly domain: string | null;
  readonly environmentId: string;
  readonly error: string | null;
  readonly hostKey: string | null;
  readonly hostPrivileges: boolean;
  readonly password: string | null;
  readonly path: string | null;
  readonly state: "active" | "removed";
  readonly url: string;
  readonly username: string | null;
  readonly variables: Readonly<Record<string, string>> | null;
}

export interface Githubconfig extends Resource {
  readonly accessMode: "restricted" | "unrestricted";
  readonly allowedIdentities: readonly Identity[] | null;
  readonly certificateAuthority: string | null;
  readonly clientId: string;
  readonly clientSecret: string | null;
  readonly enabled: boolean | null;
  readonly hostname: string | null;
  readonly name: string;
  readonly scheme: "https://" | "http://" | null;
  readonly setUpUrl: string;
  readonly siteUrl: string | null;
  readonly uuid: string | null;
}

export interface HaproxyConfig extends Resource {
  readonly defaults: string | null;
  readonly global: string | null;
}

export interface HealthcheckInstanceHostMap extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly healthState: string | null;
  readonly hostId: string | null;
  readonly instanceId: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "activating" | "active" | "removed" | "removing" | "requested";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface HetznerConfig extends Resource {
  readonly apiToken: string | null;
  readonly endpoint: string | null;
  readonly image: string | null;
  readonly serverLocation: string | null;
  readonly serverType: string | null;
  readonly sshKey: string | null;
}

export interface HistoryEvent extends Resource {
  readonly accountId: string | null;
  readonly containers: readonly string[];
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly endTime: string | null;
  readonly endTimeTS: number | null;
  readonly eventType: string | null;
  readonly firstTime: string | null;
  readonly firstTimeTS: number | null;
  readonly outcome: string | null;
  readonly reason: string | null;
  readonly resourceId: number | null;
  readonly resourceName: string | null;
  readonly resourceType: string | null;
  readonly times: number | null;
  readonly transitioning: "yes" | "no";
  readonly who: string | null;
}

export interface Host extends Resource {
  readonly accountId: string | null;
  readonly agentIpAddress: string | null;
  readonly agentState: string | null;
  readonly computeTotal: number | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly drain: unknown | null;
  readonly hostname: string;
  readonly info: unknown;
  readonly kind: string | null;
  readonly labels: Readonly<Record<string, string>>;
  readonly memory: number | null;
  readonly memoryReserved: number;
  readonly milliCpu: number | null;
  readonly milliCpuReserved: number;
  readonly name: string | null;
  readonly nodeId: string;
  readonly orchestration: unknown | null;
  readonly overlaySubnet: string | null;
  readonly physicalHostId: string | null;
  readonly publicEndpoints: readonly PublicEndpoint[] | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly reservedPorts: Readonly<Record<string, string>>;
  readonly role: "manager" | "worker";
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly volumeMoves: readonly unknown[];
}

export interface HostAccess extends Resource {
  readonly token: string;
  readonly url: string;
}

export interface HostData extends Resource {
  readonly count: number;
  readonly isOnlyControl: boolean;
  readonly volumes: readonly string[];
}

export interface HostDemotion extends Resource {
  readonly secretsToRenew: readonly string[];
}

export interface HostEvacuation extends Resource {
  readonly deadlineMillis: number | null;
}

export interface HostUpgrade extends Resource {
  readonly hostId: string;
  readonly hostName: string;
  readonly message: string | null;
  readonly status: "waiting" | "ready" | "restarting" | "done" | "failed" | "manual" | "skipped";
  readonly version: string | null;
}

export interface Identity extends Resource {
  readonly all: string | null;
  readonly externalId: string;
  readonly externalIdType: string;
  readonly login: string | null;
  readonly name: string | null;
  readonly profilePicture: string | null;
  readonly profileUrl: string | null;
  readonly projectId: string | null;
  readonly role: string | null;
  readonly user: boolean;
}

export interface Image extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface ImageList extends Resource {
  readonly architectures: Readonly<Record<string, string>>;
  readonly images: readonly unknown[];
}

export interface InServiceUpgradeStrategy extends Resource {
  readonly abandonData: readonly string[] | null;
  readonly batchSize: number | null;
  readonly digestsOfVersion: number | null;
  readonly ifLaunchVersion: number | null;
  readonly intervalMillis: number | null;
  readonly launchConfig: LaunchConfig | null;
  readonly monitorMillis: number | null;
  readonly newAfterIndex: number | null;
  readonly newUntilIndex: number | null;
  readonly previousImageDigests: Readonly<Record<string, string>>;
  readonly previousLaunchConfig: LaunchConfig | null;
  readonly previousSecondaryLaunchConfigs: readonly SecondaryLaunchConfig[];
  readonly rollbackAfterMillis: number | null;
  readonly secondaryLaunchConfigs: readonly SecondaryLaunchConfig[];
  readonly skipDependencies: readonly string[] | null;
  readonly startFirst: boolean;
  readonly startTogether: boolean | null;
}

export interface Instance extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly environmentId: string | null;
  readonly externalId: string | null;
  readonly hostId: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly serviceId: string | null;
  readonly state: "creating" | "error" | "erroring" | "migrating" | "paused" | "purged" | "purging" | "removed" | "removing" | "requested" | "restarting" | "restoring" | "running" | "starting" | "stopped" | "stopping" | "updating-running" | "updating-stopped";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface InstanceConsole extends Resource {
  readonly kind: string;
  readonly password: string;
  readonly url: string;
}

export interface InstanceHealthCheck extends Resource {
  readonly healthyThreshold: number | null;
  readonly initializingTimeout: number | null;
  readonly interval: number | null;
  readonly name: string | null;
  readonly port: number | null;
  readonly recreateOnQuorumStrategyConfig: RecreateOnQuorumStrategyConfig | null;
  readonly reinitializingTimeout: number | null;
  readonly requestLine: string | null;
  readonly responseTimeout: number | null;
  readonly strategy: "none" | "recreate" | "recreateOnQuorum" | null;
  readonly unhealthyThreshold: number | null;
}

export interface InstanceLink extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly instanceId: string | null;
  readonly kind: string | null;
  readonly linkName: string | null;
  readonly name: string | null;
  readonly ports: readonly unknown[];
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly targetInstanceId: string | null;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface InstanceStop extends Resource {
  readonly remove: boolean;
  readonly timeout: number;
}

export interface IpAddress extends Resource {
  readonly accountId: string | null;
  readonly address: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly networkId: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "activating" | "active" | "associated" | "associating" | "deactivating" | "disassociating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface IpAddressAssociateInput extends Resource {
  readonly ipAddressId: string;
}

export interface JobRun extends Resource {
  readonly beganTS: number;
  readonly dueTS: number | null;
  readonly endedTS: number | null;
  readonly exitCode: number | null;
  readonly instanceId: string | null;
  readonly message: string | null;
  readonly number: number;
  readonly state: "running" | "succeeded" | "failed";
}

export interface JobSchedule extends Resource {
  readonly cron: string | null;
  readonly timeoutMillis: number | null;
  readonly timezone: string | null;
}

export interface KeyRotation extends Resource {
  readonly cause: "removal" | "gossip" | "sessions" | "demotion" | null;
  readonly down: readonly string[];
  readonly due: "removal" | "gossip" | "sessions" | "demotion" | null;
  readonly number: number;
  readonly step: "install" | "use" | "done";
  readonly waitingFor: readonly string[];
}

export interface KnownCatalogSource extends Resource {
  readonly description: string;
  readonly name: string;
  readonly url: string;
}

export interface KubernetesService extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly environmentId: string;
  readonly externalId: string | null;
  readonly healthState: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly selectorContainer: string | null;
  readonly state: "activating" | "active" | "canceled-rollback" | "canceled-upgrade" | "canceling-rollback" | "canceling-upgrade" | "deactivating" | "finishing-upgrade" | "inactive" | "registering" | "removed" | "removing" | "requested" | "restarting" | "rolling-back" | "updating-active" | "updating-inactive" | "upgraded" | "upgrading";
  readonly template: unknown;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly vip: string | null;
}

export interface Label extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly key: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "created" | "creating" | "removed" | "removing" | "requested";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly value: string | null;
}

export interface LaunchConfig extends Resource {
  readonly build: DockerBuild | null;
  readonly capAdd: readonly string[] | null;
  readonly capDrop: readonly string[] | null;
  readonly cgroupParent: string | null;
  readonly command: readonly string[] | null;
  readonly count: number | null;
  readonly cpuPeriod: number | null;
  readonly cpuQuota: number | null;
  readonly cpuSet: string | null;
  readonly cpuShares: number | null;
  readonly dataVolumeMounts: Readonly<Record<string, string>> | null;
  readonly dataVolumes: readonly string[] | null;
  readonly dataVolumesFrom: readonly string[] | null;
  readonly dataVolumesFromLaunchConfigs: readonly string[] | null;
  readonly description: string | null;
  readonly deviceCgroupRules: readonly string[] | null;
  readonly deviceRequests: readonly DeviceRequest[] | null;
  readonly devices: readonly string[] | null;
  readonly disks: readonly VirtualMachineDisk[] | null;
  readonly dns: readonly string[] | null;
  readonly dnsOpt: readonly string[] | null;
  readonly dnsSearch: readonly string[] | null;
  readonly domainName: string | null;
  readonly entryPoint: readonly string[] | null;
  readonly environment: Readonly<Record<string, string>>;
  readonly expose: readonly string[] | null;
  readonly extraHosts: readonly string[] | null;
  readonly groupAdd: readonly string[] | null;
  readonly healthCheck: InstanceHealthCheck | null;
  readonly healthCmd: readonly string[] | null;
  readonly healthIntervalMillis: number | null;
  readonly healthRetries: number | null;
  readonly healthStartIntervalMillis: number | null;
  readonly healthStartPeriodMillis: number | null;
  readonly healthTimeoutMillis: number | null;
  readonly hostname: string | null;
  readonly imageUuid: string | null;
  readonly instanceLinks: Readonly<Record<string, string>> | null;
  readonly ipcMode: "host" | "private" | "shareable" | "none" | null;
  readonly kind: "container" | "virtualMachine" | null;
  readonly labels: Readonly<Record<string, string>>;
  readonly logConfig: LogConfig | null;
  readonly lxcConf: Readonly<Record<string, string>> | null;
  readonly memory: number | null;
  readonly memoryMb: number | null;
  readonly memoryReservation: number | null;
  readonly memorySwap: number | null;
  readonly memorySwappiness: number | null;
  readonly milliCpuReservation: number | null;
  readonly netAlias: readonly string[] | null;
  readonly networkContainerId: string | null;
  readonly networkIds: readonly string[] | null;
  readonly networkLaunchConfig: string | null;
  readonly networkMode: "none" | "bridge" | "host" | "managed" | "container" | null;
  readonly oomKillDisable: boolean | null;
  readonly oomScoreAdj: number | null;
  readonly pidMode: "host" | null;
  readonly pidsLimit: number | null;
  readonly platform: string | null;
  readonly ports: readonly string[] | null;
  readonly privileged: boolean;
  readonly publishAllPorts: boolean;
  readonly readOnly: boolean;
  readonly registryCredentialId: string | null;
  readonly requestedHostId: string | null;
  readonly requestedIpAddress: string | null;
  readonly restartPolicy: RestartPolicy | null;
  readonly runInit: boolean | null;
  readonly runtime: string | null;
  readonly secretReferences: readonly string[] | null;
  readonly secrets: readonly SecretMount[] | null;
  readonly securityOpt: readonly string[] | null;
  readonly shmSize: number | null;
  readonly startOnCreate: boolean;
  readonly stdinOpen: boolean;
  readonly stopSignal: string | null;
  readonly stopTimeout: number | null;
  readonly storageOpt: Readonly<Record<string, string>> | null;
  readonly sysctls: Readonly<Record<string, string>> | null;
  readonly tmpfs: Readonly<Record<string, string>> | null;
  readonly tty: boolean;
  readonly ulimits: readonly Ulimit[] | null;
  readonly user: string | null;
  readonly userdata: string | null;
  readonly usernsMode: "host" | null;
  readonly uts: "host" | null;
  readonly validHostIds: readonly string[] | null;
  readonly vcpu: number | null;
  readonly version: string;
  readonly volumeDriver: string | null;
  readonly volumeOptions: Readonly<Record<string, VolumeOptions>> | null;
  readonly workingDir: string | null;
}

export interface LaunchVersion extends Resource {
  readonly imageDigests: Readonly<Record<string, string>>;
  readonly launchConfig: LaunchConfig;
  readonly neverRan: boolean;
  readonly number: number;
  readonly secondaryLaunchConfigs: readonly SecondaryLaunchConfig[];
  readonly until: string | null;
  readonly untilTS: number | null;
}

export interface Ldapconfig extends Resource {
  readonly accessMode: "restricted" | "unrestricted";
  readonly allowPlaintext: boolean | null;
  readonly allowedIdentities: readonly Identity[] | null;
  readonly certificateAuthority: string | null;
  readonly connectionTimeout: number | null;
  readonly domain: string;
  readonly enabled: boolean | null;
  readonly groupMemberMappingAttribute: string | null;
  readonly groupNameField: string | null;
  readonly groupObjectClass: string | null;
  readonly groupSearchField: string | null;
  readonly loginDomain: string | null;
  readonly name: string;
  readonly port: number | null;
  readonly server: string;
  readonly serviceAccountPassword: string | null;
  readonly serviceAccountUsername: string | null;
  readonly startTls: boolean | null;
  readonly tls: boolean | null;
  readonly userDisabledBitMask: number | null;
  readonly userEnabledAttribute: string | null;
  readonly userLoginField: string | null;
  readonly userMemberAttribute: string | null;
  readonly userNameField: string | null;
  readonly userObjectClass: string | null;
  readonly userSearchField: string | null;
}

export interface LeaveInput extends Resource {
  readonly force: boolean;
  readonly loseData: boolean;
}

export interface LoadBalancerAppCookieStickinessPolicy extends Resource {
  readonly cookie: string;
  readonly maxLength: number | null;
  readonly mode: "path_parameters" | "query_string";
  readonly name: string;
  readonly prefix: boolean | null;
  readonly requestLearn: boolean | null;
  readonly timeout: number | null;
}

export interface LoadBalancerConfig extends Resource {
  readonly haproxyConfig: HaproxyConfig | null;
  readonly lbCookieStickinessPolicy: LoadBalancerCookieStickinessPolicy | null;
}

export interface LoadBalancerCookieStickinessPolicy extends Resource {
  readonly cookie: string;
  readonly domain: string;
  readonly indirect: boolean | null;
  readonly mode: "rewrite" | "insert" | "prefix";
  readonly name: string;
  readonly nocache: boolean | null;
  readonly postonly: boolean | null;
}

export interface LoadBalancerService extends Resource {
  readonly accountId: string | null;
  readonly anonymousVolumes: readonly string[] | null;
  readonly assignServiceIpAddress: boolean;
  readonly builtIn: boolean;
  readonly certificateIds: readonly string[] | null;
  readonly condition: "down" | "failed" | "unknown" | "stuck" | "unhealthy" | "degraded" | "changing" | "ok" | "completed" | "stopped";
  readonly createIndex: number | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly currentScale: number | null;
  readonly defaultCertificateId: string | null;
  readonly dependsOn: Readonly<Record<string, string>> | null;
  readonly description: string | null;
  readonly environmentId: string;
  readonly externalId: string | null;
  readonly fqdn: string | null;
  readonly healthState: string | null;
  readonly hostPrivileges: readonly string[];
  readonly imageDigests: Readonly<Record<string, string>>;
  readonly kind: string | null;
  readonly launchConfig: LaunchConfig | null;
  readonly launchVersion: number | null;
  readonly loadBalancerConfig: LoadBalancerConfig | null;
  readonly metadata: Readonly<Record<string, unknown>> | null;
  readonly name: string | null;
  readonly networks: readonly ServiceNetwork[] | null;
  readonly portRules: readonly PortRule[] | null;
  readonly publicEndpoints: readonly PublicEndpoint[] | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly retainIp: boolean | null;
  readonly scale: number;
  readonly selectorLink: string | null;
  readonly sharedVolumes: readonly string[] | null;
  readonly skipDependencies: readonly string[] | null;
  readonly startOnCreate: boolean | null;
  readonly state: "activating" | "active" | "canceled-rollback" | "canceled-upgrade" | "canceling-rollback" | "canceling-upgrade" | "deactivating" | "finishing-upgrade" | "inactive" | "registering" | "removed" | "removing" | "requested" | "restarting" | "rolling-back" | "updating-active" | "updating-inactive" | "upgraded" | "upgrading";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly upgrade: ServiceUpgrade | null;
  readonly upgradeFailure: string | null;
  readonly upgradePace: UpgradePace | null;
  readonly uuid: string | null;
  readonly vip: string | null;
}

export interface LoadBalancerServiceLink extends Resource {
  readonly ports: readonly string[] | null;
  readonly serviceId: string;
  readonly uuid: string;
}

export interface LoadImageInput extends Resource {
  readonly name: string;
}

export interface LocalAuthConfig extends Resource {
  readonly accessMode: string | null;
  readonly enabled: boolean | null;
  readonly name: string | null;
  readonly password: string | null;
  readonly username: string | null;
}

export interface LogConfig extends Resource {
  readonly config: Readonly<Record<string, string>> | null;
  readonly driver: string | null;
}

export interface LoginApproval extends Resource {
  readonly request: string;
}

export interface Machine extends Resource {
  readonly accountId: string | null;
  readonly amazonec2Config: Amazonec2Config | null;
  readonly authCertificateAuthority: string | null;
  readonly authKey: string | null;
  readonly azureConfig: AzureConfig | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly digitaloceanConfig: DigitaloceanConfig | null;
  readonly dockerVersion: string | null;
  readonly driver: string | null;
  readonly engineEnv: Readonly<Record<string, string>> | null;
  readonly engineInsecureRegistry: readonly string[] | null;
  readonly engineInstallUrl: string | null;
  readonly engineLabel: Readonly<Record<string, string>> | null;
  readonly engineOpt: Readonly<Record<string, string>> | null;
  readonly engineRegistryMirror: readonly string[] | null;
  readonly engineStorageDriver: string | null;
  readonly externalId: string | null;
  readonly hetznerConfig: HetznerConfig | null;
  readonly hostId: string | null;
  readonly joinUrl: string;
  readonly keysFrom: string | null;
  readonly kind: string | null;
  readonly labels: Readonly<Record<string, string>> | null;
  readonly name: string;
  readonly openPorts: readonly number[] | null;
  readonly privateAddress: string | null;
  readonly publicAddress: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly role: "manager" | "worker" | null;
  readonly state: "active" | "bootstrapping" | "created" | "creating" | "error" | "erroring" | "removed" | "removing" | "requested" | "updating";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface Mount extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly instanceId: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly path: string | null;
  readonly permissions: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "removed" | "removing" | "requested";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly volumeId: string | null;
}

export interface Network extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface Oidcconfig extends Resource {
  readonly accessMode: "restricted" | "unrestricted";
  readonly allowedIdentities: readonly Identity[] | null;
  readonly certificateAuthority: string | null;
  readonly clientId: string;
  readonly clientSecret: string | null;
  readonly enabled: boolean | null;
  readonly groupsClaim: string | null;
  readonly issuer: string;
  readonly name: string;
  readonly prompt: string | null;
  readonly scopes: string | null;
  readonly setUpUrl: string;
  readonly siteUrl: string | null;
  readonly uuid: string | null;
}

export interface Openldapconfig extends Resource {
  readonly accessMode: "restricted" | "unrestricted";
  readonly allowPlaintext: boolean | null;
  readonly allowedIdentities: readonly Identity[] | null;
  readonly certificateAuthority: string | null;
  readonly connectionTimeout: number | null;
  readonly domain: string;
  readonly enabled: boolean | null;
  readonly groupMemberMappingAttribute: string | null;
  readonly groupNameField: string | null;
  readonly groupObjectClass: string | null;
  readonly groupSearchField: string | null;
  readonly loginDomain: string | null;
  readonly name: string;
  readonly port: number | null;
  readonly server: string;
  readonly serviceAccountPassword: string | null;
  readonly serviceAccountUsername: string | null;
  readonly startTls: boolean | null;
  readonly tls: boolean | null;
  readonly userDisabledBitMask: number | null;
  readonly userEnabledAttribute: string | null;
  readonly userLoginField: string | null;
  readonly userMemberAttribute: string | null;
  readonly userNameField: string | null;
  readonly userObjectClass: string | null;
  readonly userSearchField: string | null;
}

export interface Password extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly publicValue: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly secretValue: string | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface PhysicalHost extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly driver: string | null;
  readonly externalId: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "active" | "bootstrapping" | "created" | "creating" | "error" | "erroring" | "removed" | "removing" | "requested" | "updating";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface Port extends Resource {
  readonly accountId: string | null;
  readonly bindAddress: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly instanceId: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly privateIpAddressId: string | null;
  readonly privatePort: number | null;
  readonly protocol: string | null;
  readonly publicIpAddressId: string | null;
  readonly publicPort: number | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface PortRule extends Resource {
  readonly hostname: string | null;
  readonly path: string | null;
  readonly priority: number | null;
  readonly protocol: "http" | "https" | "tcp" | "tls";
  readonly selector: string | null;
  readonly sendProxy: boolean;
  readonly serviceId: string | null;
  readonly sourcePort: number;
  readonly targetPort: number;
}

export interface Problem extends Resource {
  readonly accountId: string | null;
  readonly advice: string | null;
  readonly affects: readonly string[];
  readonly cause: string | null;
  readonly kind: "no-leader" | "paused" | "host-down" | "docker-down" | "tunnel-down" | "disk-full" | "host-fault" | "unreachable" | "orchestrator" | "pool" | "service-down" | "service-degraded" | "upgrade-stuck" | "job-failed" | "targets-refuse" | "server-errors" | "release-failed" | "drained" | "old-files" | "seed-retired" | "container-failed" | "out-of-memory" | "no-spare-voter" | "certificate" | "standby" | "backup" | "machine" | "quota" | "receiver" | "roles" | "alarm";
  readonly remedies: readonly Remedy[];
  readonly severity: "critical" | "warning" | "notice";
  readonly since: string | null;
  readonly sinceTS: number | null;
  readonly subjectId: string | null;
  readonly subjectName: string;
  readonly subjectType: string;
  readonly what: string;
}

export interface ProcessInstance extends Resource {
  readonly endTime: string | null;
  readonly endTimeTS: number | null;
  readonly exitReason: string | null;
  readonly phase: string | null;
  readonly priority: number | null;
  readonly processName: string | null;
  readonly resourceId: string | null;
  readonly resourceType: string | null;
  readonly result: string | null;
  readonly runningProcessServerId: string | null;
  readonly startProcessServerId: string | null;
  readonly startTime: string | null;
  readonly startTimeTS: number | null;
}

export interface Project extends Resource {
  readonly allowHostPrivileges: boolean;
  readonly allowSystemRole: boolean;
  readonly apiDomain: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly hasClusterReceiver: boolean;
  readonly kind: string | null;
  readonly kubernetes: boolean;
  readonly kubernetesImagePrefix: string | null;
  readonly kubernetesVersion: string | null;
  readonly members: readonly ProjectMember[] | null;
  readonly name: string | null;
  readonly orchestration: "cattle" | "kubernetes" | "swarm";
  readonly publicDns: boolean;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly servicesPortRange: ServicesPortRange | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly swarm: boolean;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly volumeAliases: Readonly<Record<string, string>> | null;
}

export interface ProjectMember extends Resource {
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly externalId: string | null;
  readonly externalIdType: "github_user" | "github_org" | "github_team" | "rancher_id" | "ldap_user" | "ldap_group" | "openldap_user" | "openldap_group" | "oidc_user" | "oidc_group" | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly projectId: string;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly role: "member" | "owner" | "readonly" | "restricted" | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface PublicEndpoint extends Resource {
  readonly hostId: string;
  readonly instanceId: string;
  readonly ipAddress: string;
  readonly port: number | null;
  readonly serviceId: string;
}

export interface PullTask extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly image: string;
  readonly imageDigests: Readonly<Record<string, string>>;
  readonly imageIds: Readonly<Record<string, string>>;
  readonly kind: string | null;
  readonly labels: Readonly<Record<string, string>>;
  readonly mode: "all" | "cached";
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly status: Readonly<Record<string, string>>;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface ReadmitInput extends Resource {
  readonly hostId: string;
}

export interface RecoverInput extends Resource {
  readonly founder: string | null;
  readonly giveUp: readonly string[] | null;
}

export interface RecoveryPlan extends Resource {
  readonly absent: readonly string[];
  readonly founder: string;
  readonly founderName: string;
  readonly giveUp: Readonly<Record<string, string>>;
  readonly isCaKeyLost: boolean;
  readonly isDone: boolean;
  readonly lostSecrets: readonly string[];
  readonly strandedData: Readonly<Record<string, string>>;
  readonly survivors: Readonly<Record<string, number>>;
  readonly uncommitted: number;
}

export interface RecreateOnQuorumStrategyConfig extends Resource {
  readonly quorum: number | null;
}

export interface Redeploy extends Resource {
  readonly number: number;
  readonly services: readonly RedeployStep[];
  readonly state: "requested" | "running" | "done" | "failed";
}

export interface RedeployStep extends Resource {
  readonly message: string | null;
  readonly name: string;
  readonly state: "upgrading" | "upgraded" | "unchanged" | "stopped" | "failed";
}

export interface Register extends Resource {
  readonly accessKey: string;
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly key: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly secretKey: string;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface RegistrationToken extends Resource {
  readonly accountId: string | null;
  readonly command: string;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly expires: string | null;
  readonly expiresTS: number | null;
  readonly image: string;
  readonly kind: string | null;
  readonly name: string | null;
  readonly registrationUrl: string;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly role: "manager" | "worker" | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "updating-active" | "updating-inactive";
  readonly token: string;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly userData: string | null;
  readonly usesLeft: number | null;
  readonly uuid: string | null;
}

export interface Registry extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly driverName: string | null;
  readonly externalId: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly serverAddress: string;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface RegistryCredential extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly email: string;
  readonly kind: string | null;
  readonly name: string | null;
  readonly publicValue: string | null;
  readonly registryId: string;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly secretValue: string | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface RejoinInput extends Resource {
  readonly joinInfo: string | null;
}

export interface Release extends Resource {
  readonly author: string | null;
  readonly changes: readonly string[];
  readonly commit: string | null;
  readonly commitAuthor: string | null;
  readonly commitSubject: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly heldBack: readonly string[];
  readonly keepsOld: boolean;
  readonly key: string | null;
  readonly log: readonly string[];
  readonly message: string | null;
  readonly number: number;
  readonly restores: number | null;
  readonly services: readonly unknown[];
  readonly state: "deploying" | "succeeded" | "rolling-back" | "failed" | "superseded";
}

export interface ReleaseSummary extends Resource {
  readonly keepsOld: boolean;
  readonly key: string | null;
  readonly message: string | null;
  readonly number: number;
  readonly state: "deploying" | "succeeded" | "rolling-back" | "failed" | "superseded";
}

export interface Remedy extends Resource {
  readonly action: "activate-host" | "fail-over" | "rescue" | "run-job" | "schedule-backups" | "set-repository" | "stop-following";
  readonly arguments: Readonly<Record<string, string>>;
  readonly command: string;
  readonly resourceId: string;
  readonly resourceName: string;
  readonly resourceType: string;
}

export interface RemoveImageInput extends Resource {
  readonly image: string;
}

export interface RescueInput extends Resource {
  readonly hostId: string;
}

export interface RescuePlan extends Resource {
  readonly lost: readonly string[];
  readonly snapshots: readonly unknown[];
  readonly standbyIds: readonly string[];
  readonly warnings: readonly string[];
}

export interface RestartPolicy extends Resource {
  readonly maximumRetryCount: number;
  readonly name: string;
}

export interface RestoreReleaseInput extends Resource {
  readonly abandonData: readonly string[] | null;
  readonly downgrade: boolean;
  readonly key: string | null;
  readonly number: number | null;
  readonly timeout: number | null;
}

export interface ResumeInput extends Resource {
  readonly without: readonly string[] | null;
}

export interface ResumePlan extends Resource {
  readonly awaitedHosts: readonly string[];
  readonly effects: readonly string[];
}

export interface RollingRestartStrategy extends Resource {
  readonly batchSize: number | null;
  readonly intervalMillis: number | null;
}

export interface RotateCaInput extends Resource {
  readonly without: readonly string[] | null;
}

export interface Schema extends Resource {
  readonly collectionActions: Readonly<Record<string, unknown>>;
  readonly collectionFields: Readonly<Record<string, unknown>>;
  readonly collectionFilters: Readonly<Record<string, unknown>>;
  readonly collectionMethods: readonly string[];
  readonly includeableLinks: readonly string[];
  readonly pluralName: string;
  readonly resourceActions: Readonly<Record<string, unknown>>;
  readonly resourceFields: Readonly<Record<string, unknown>>;
  readonly resourceMethods: readonly string[];
}

export interface SecondFactor extends Resource {
  readonly enabled: boolean;
  readonly recoveryCodesLeft: number;
}

export interface SecondFactorSetup extends Resource {
  readonly recoveryCodes: readonly string[] | null;
  readonly secret: string | null;
  readonly uri: string | null;
}

export interface SecondaryLaunchConfig extends Resource {
  readonly build: DockerBuild | null;
  readonly capAdd: readonly string[] | null;
  readonly capDrop: readonly string[] | null;
  readonly cgroupParent: string | null;
  readonly command: readonly string[] | null;
  readonly count: number | null;
  readonly cpuPeriod: number | null;
  readonly cpuQuota: number | null;
  readonly cpuSet: string | null;
  readonly cpuShares: number | null;
  readonly dataVolumeMounts: Readonly<Record<string, string>> | null;
  readonly dataVolumes: readonly string[] | null;
  readonly dataVolumesFrom: readonly string[] | null;
  readonly dataVolumesFromLaunchConfigs: readonly string[] | null;
  readonly description: string | null;
  readonly deviceCgroupRules: readonly string[] | null;
  readonly deviceRequests: readonly DeviceRequest[] | null;
  readonly devices: readonly string[] | null;
  readonly disks: readonly VirtualMachineDisk[] | null;
  readonly dns: readonly string[] | null;
  readonly dnsOpt: readonly string[] | null;
  readonly dnsSearch: readonly string[] | null;
  readonly domainName: string | null;
  readonly entryPoint: readonly string[] | null;
  readonly environment: Readonly<Record<string, string>>;
  readonly expose: readonly string[] | null;
  readonly extraHosts: readonly string[] | null;
  readonly groupAdd: readonly string[] | null;
  readonly healthCheck: InstanceHealthCheck | null;
  readonly healthCmd: readonly string[] | null;
  readonly healthIntervalMillis: number | null;
  readonly healthRetries: number | null;
  readonly healthStartIntervalMillis: number | null;
  readonly healthStartPeriodMillis: number | null;
  readonly healthTimeoutMillis: number | null;
  readonly hostname: string | null;
  readonly imageUuid: string | null;
  readonly instanceLinks: Readonly<Record<string, string>> | null;
  readonly ipcMode: "host" | "private" | "shareable" | "none" | null;
  readonly kind: "container" | "virtualMachine" | null;
  readonly labels: Readonly<Record<string, string>>;
  readonly logConfig: LogConfig | null;
  readonly lxcConf: Readonly<Record<string, string>> | null;
  readonly memory: number | null;
  readonly memoryMb: number | null;
  readonly memoryReservation: number | null;
  readonly memorySwap: number | null;
  readonly memorySwappiness: number | null;
  readonly milliCpuReservation: number | null;
  readonly name: string;
  readonly netAlias: readonly string[] | null;
  readonly networkContainerId: string | null;
  readonly networkIds: readonly string[] | null;
  readonly networkLaunchConfig: string | null;
  readonly networkMode: "none" | "bridge" | "host" | "managed" | "container" | null;
  readonly oomKillDisable: boolean | null;
  readonly oomScoreAdj: number | null;
  readonly pidMode: "host" | null;
  readonly pidsLimit: number | null;
  readonly platform: string | null;
  readonly ports: readonly string[] | null;
  readonly privileged: boolean;
  readonly publishAllPorts: boolean;
  readonly readOnly: boolean;
  readonly registryCredentialId: string | null;
  readonly requestedHostId: string | null;
  readonly requestedIpAddress: string | null;
  readonly restartPolicy: RestartPolicy | null;
  readonly runInit: boolean | null;
  readonly runtime: string | null;
  readonly secretReferences: readonly string[] | null;
  readonly secrets: readonly SecretMount[] | null;
  readonly securityOpt: readonly string[] | null;
  readonly shmSize: number | null;
  readonly startOnCreate: boolean;
  readonly stdinOpen: boolean;
  readonly stopSignal: string | null;
  readonly stopTimeout: number | null;
  readonly storageOpt: Readonly<Record<string, string>> | null;
  readonly sysctls: Readonly<Record<string, string>> | null;
  readonly tmpfs: Readonly<Record<string, string>> | null;
  readonly tty: boolean;
  readonly ulimits: readonly Ulimit[] | null;
  readonly user: string | null;
  readonly userdata: string | null;
  readonly usernsMode: "host" | null;
  readonly uts: "host" | null;
  readonly validHostIds: readonly string[] | null;
  readonly vcpu: number | null;
  readonly version: string;
  readonly volumeDriver: string | null;
  readonly volumeOptions: Readonly<Record<string, VolumeOptions>> | null;
  readonly workingDir: string | null;
}

export interface Secret extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly kind: string | null;
  readonly name: string;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "active" | "removed";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly value: string | null;
  readonly version: number;
}

export interface SecretComparison extends Resource {
  readonly equal: boolean;
}

export interface SecretComparisonInput extends Resource {
  readonly value: string;
}

export interface SecretMount extends Resource {
  readonly gid: number;
  readonly image: string;
  readonly kind: "file" | "folder" | "project-file" | "project-folder";
  readonly mode: number;
  readonly name: string;
  readonly shared: boolean;
  readonly target: string;
  readonly uid: number;
}

export interface SecretUse extends Resource {
  readonly accountId: string;
  readonly instanceId: string | null;
  readonly name: string;
  readonly secretId: string;
  readonly serviceId: string | null;
}

export interface Service extends Resource {
  readonly accountId: string | null;
  readonly anonymousVolumes: readonly string[] | null;
  readonly assignServiceIpAddress: boolean;
  readonly backup: Readonly<Record<string, string>> | null;
  readonly condition: "down" | "failed" | "unknown" | "stuck" | "unhealthy" | "degraded" | "changing" | "ok" | "completed" | "stopped";
  readonly createIndex: number | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly currentScale: number | null;
  readonly dependsOn: Readonly<Record<string, string>> | null;
  readonly description: string | null;
  readonly domainOptions: Readonly<Record<string, DomainOptions>> | null;
  readonly domainWarnings: readonly string[] | null;
  readonly domains: readonly string[] | null;
  readonly environmentId: string;
  readonly externalId: string | null;
  readonly fqdn: string | null;
  readonly healthState: string | null;
  readonly hostPrivileges: readonly string[];
  readonly imageDigests: Readonly<Record<string, string>>;
  readonly kind: string | null;
  readonly launchConfig: LaunchConfig | null;
  readonly launchVersion: number | null;
  readonly metadata: Readonly<Record<string, unknown>> | null;
  readonly name: string | null;
  readonly networks: readonly ServiceNetwork[] | null;
  readonly nextRunTS: number | null;
  readonly publicEndpoints: readonly PublicEndpoint[] | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly retainIp: boolean | null;
  readonly runs: readonly JobRun[] | null;
  readonly scale: number;
  readonly schedule: JobSchedule | null;
  readonly secondaryLaunchConfigs: readonly SecondaryLaunchConfig[];
  readonly selectorContainer: string | null;
  readonly selectorLink: string | null;
  readonly sharedVolumes: readonly string[] | null;
  readonly skipDependencies: readonly string[] | null;
  readonly startOnCreate: boolean | null;
  readonly state: "activating" | "active" | "canceled-rollback" | "canceled-upgrade" | "canceling-rollback" | "canceling-upgrade" | "deactivating" | "finishing-upgrade" | "inactive" | "registering" | "removed" | "removing" | "requested" | "restarting" | "rolling-back" | "updating-active" | "updating-inactive" | "upgraded" | "upgrading";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly upgrade: ServiceUpgrade | null;
  readonly upgradeFailure: string | null;
  readonly upgradePace: UpgradePace | null;
  readonly uuid: string | null;
  readonly vip: string | null;
}

export interface ServiceConsumeMap extends Resource {
  readonly accountId: string | null;
  readonly consumedServiceId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly ports: readonly string[] | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly selected: boolean;
  readonly serviceId: string | null;
  readonly state: "activating" | "active" | "removed" | "removing" | "requested" | "updating-active";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface ServiceEvent extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly externalTimestamp: number | null;
  readonly healthcheckUuid: string | null;
  readonly hostId: string | null;
  readonly instanceId: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly reportedHealth: string | null;
  readonly state: "created" | "creating" | "removed" | "removing" | "requested";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface ServiceExposeMap extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly dnsPrefix: string | null;
  readonly hostname: string | null;
  readonly instanceId: string | null;
  readonly ipAddress: string | null;
  readonly kind: string | null;
  readonly managed: boolean;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly serviceId: string | null;
  readonly state: "activating" | "active" | "removed" | "removing" | "requested";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface ServiceLink extends Resource {
  readonly name: string | null;
  readonly serviceId: string;
  readonly uuid: string;
}

export interface ServiceNetwork extends Resource {
  readonly internal: boolean;
  readonly name: string;
  readonly sharedName: string | null;
}

export interface ServicePlacement extends Resource {
  readonly containers: readonly unknown[];
  readonly count: number;
  readonly hosts: readonly unknown[];
  readonly nextHostId: string | null;
  readonly why: string;
}

export interface ServiceProxy extends Resource {
  readonly port: number | null;
  readonly scheme: "http" | "https";
  readonly service: string;
  readonly token: string;
  readonly url: string;
}

export interface ServiceRestart extends Resource {
  readonly rollingRestartStrategy: RollingRestartStrategy;
}

export interface ServiceUpgrade extends Resource {
  readonly finished: boolean;
  readonly inServiceStrategy: InServiceUpgradeStrategy | null;
  readonly toServiceStrategy: ToServiceUpgradeStrategy | null;
}

export interface ServiceUpgradeStrategy extends Resource {
  readonly batchSize: number | null;
  readonly intervalMillis: number | null;
}

export interface ServicesPortRange extends Resource {
  readonly endPort: number | null;
  readonly startPort: number | null;
}

export interface SetLabelsInput extends Resource {
  readonly labels: unknown;
}

export interface SetLoadBalancerServiceLinksInput extends Resource {
  readonly serviceLinks: readonly LoadBalancerServiceLink[] | null;
}

export interface SetProjectMembersInput extends Resource {
  readonly members: readonly ProjectMember[];
}

export interface SetServiceLinksInput extends Resource {
  readonly serviceLinks: readonly ServiceLink[] | null;
}

export interface Setting extends Resource {
  readonly activeValue: string;
  readonly inDb: boolean;
  readonly name: string | null;
  readonly source: string;
  readonly value: string | null;
}

export interface Snapshot extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly kind: string | null;
  readonly managedVolumeUUID: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "backed-up" | "backing-up" | "created" | "creating" | "removed" | "removing" | "requested";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly volumeId: string;
}

export interface SnapshotList extends Resource {
  readonly snapshots: readonly unknown[];
}

export interface SnapshotListInput extends Resource {
  readonly volume: string | null;
}

export interface SpecLink extends Resource {
  readonly name: string;
  readonly ports: readonly string[];
  readonly service: string;
}

export interface SpecPace extends Resource {
  readonly batchSize: number;
  readonly intervalMillis: number;
  readonly monitorMillis: number;
  readonly rollbackAfterMillis: number;
  readonly startFirst: boolean;
}

export interface SpecPlan extends Resource {
  readonly after: number;
  readonly entries: readonly unknown[];
}

export interface SpecRule extends Resource {
  readonly hostname: string | null;
  readonly path: string | null;
  readonly priority: number | null;
  readonly protocol: "http" | "https" | "tcp" | "tls";
  readonly selector: string | null;
  readonly sendProxy: boolean;
  readonly service: string | null;
  readonly sourcePort: number;
  readonly targetPort: number;
}

export interface SpecSecret extends Resource {
  readonly name: string;
  readonly replaces: boolean;
  readonly value: string;
}

export interface SpecService extends Resource {
  readonly assignServiceIpAddress: boolean;
  readonly backup: Readonly<Record<string, string>> | null;
  readonly certificates: readonly string[];
  readonly defaultCertificate: string;
  readonly dependsOn: Readonly<Record<string, string>> | null;
  readonly description: string | null;
  readonly domainOptions: Readonly<Record<string, DomainOptions>> | null;
  readonly domains: readonly string[] | null;
  readonly externalIpAddresses: readonly string[] | null;
  readonly healthCheck: InstanceHealthCheck | null;
  readonly hostname: string | null;
  readonly kind: "service" | "dnsService" | "externalService" | "loadBalancerService";
  readonly launchConfig: LaunchConfig | null;
  readonly loadBalancerConfig: LoadBalancerConfig | null;
  readonly metadata: Readonly<Record<string, unknown>> | null;
  readonly name: string | null;
  readonly networks: readonly ServiceNetwork[] | null;
  readonly portRules: readonly SpecRule[];
  readonly retainIp: boolean | null;
  readonly scale: number;
  readonly schedule: JobSchedule | null;
  readonly secondaryLaunchConfigs: readonly SecondaryLaunchConfig[];
  readonly selectorContainer: string | null;
  readonly selectorLink: string | null;
  readonly sharedVolumes: readonly string[] | null;
  readonly strategy: SpecPace;
  readonly unspecified: readonly string[];
}

export interface StackPlan extends Resource {
  readonly digest: string;
  readonly services: readonly unknown[];
  readonly unplaced: readonly unknown[];
  readonly warnings: readonly string[];
}

export interface StackSpec extends Resource {
  readonly abandonData: readonly string[];
  readonly after: number;
  readonly batchSize: number | null;
  readonly command: "up" | "create" | "diff";
  readonly commit: string | null;
  readonly confirmUpgrade: boolean;
  readonly declaresNetworks: boolean;
  readonly existingServices: readonly string[];
  readonly forceUpgrade: boolean;
  readonly intervalMillis: number | null;
  readonly isolated: boolean | null;
  readonly key: string | null;
  readonly likeRancher: boolean;
  readonly name: string;
  readonly newBuilds: readonly string[];
  readonly noDeps: boolean;
  readonly only: readonly string[];
  readonly otherServices: readonly string[];
  readonly prune: boolean;
  readonly pull: boolean;
  readonly secrets: readonly SpecSecret[];
  readonly services: readonly SpecService[];
  readonly standbySeconds: number | null;
  readonly timeout: number | null;
  readonly upgrade: boolean;
}

export interface Standby extends Resource {
  readonly accountId: string | null;
  readonly copied: string | null;
  readonly copiedTS: number | null;
  readonly copiedVolumes: readonly string[];
  readonly copyHostId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly environmentId: string;
  readonly everySeconds: number;
  readonly hostId: string | null;
  readonly isHostDown: boolean;
  readonly kind: string | null;
  readonly lacking: readonly string[];
  readonly name: string | null;
  readonly needed: readonly string[];
  readonly nextHostId: string | null;
  readonly obstacle: string | null;
  readonly problem: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly sentBytes: number | null;
  readonly state: "active";
  readonly tookMillis: number | null;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly volumes: readonly string[];
}

export interface StateBackup extends Resource {
  readonly bytes: number;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly hostName: string;
  readonly place: string | null;
  readonly problem: string | null;
}

export interface StateBackupInput extends Resource {
  readonly allowIncomplete: boolean;
  readonly passphrase: string | null;
  readonly recipient: string | null;
}

export interface StatsAccess extends Resource {
  readonly token: string;
  readonly url: string;
}

export interface StoragePool extends Resource {
  readonly accountId: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly driverName: string | null;
  readonly externalId: string | null;
  readonly kind: string | null;
  readonly name: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
}

export interface Subscribe extends Resource {
  readonly eventNames: readonly string[];
}

export interface SwarmRecovery extends Resource {
  readonly empty: boolean;
  readonly hostId: string;
  readonly hostName: string;
  readonly silent: readonly string[];
}

export interface ToServiceUpgradeStrategy extends Resource {
  readonly batchSize: number | null;
  readonly finalScale: number | null;
  readonly intervalMillis: number | null;
  readonly toServiceId: string;
  readonly updateLinks: boolean;
}

export interface TransferLeaderInput extends Resource {
  readonly hostId: string | null;
}

export interface Ulimit extends Resource {
  readonly hard: number;
  readonly name: string;
  readonly soft: number;
}

export interface UpgradePace extends Resource {
  readonly batchSize: number | null;
  readonly intervalMillis: number | null;
  readonly monitorMillis: number | null;
  readonly rollbackAfterMillis: number | null;
  readonly startFirst: boolean | null;
  readonly startTogether: boolean | null;
}

export interface UserPreference extends Resource {
  readonly accountId: string;
  readonly name: string;
  readonly state: "active";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly value: string;
}

export interface VirtualMachine extends Resource {
  readonly accountId: string | null;
  readonly cgroupParent: string | null;
  readonly command: readonly string[] | null;
  readonly count: number | null;
  readonly cpuPeriod: number | null;
  readonly cpuQuota: number | null;
  readonly cpuSet: string | null;
  readonly cpuShares: number | null;
  readonly createIndex: number | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly deploymentUnitUuid: string | null;
  readonly description: string | null;
  readonly deviceCgroupRules: readonly string[] | null;
  readonly deviceRequests: readonly DeviceRequest[] | null;
  readonly disks: readonly VirtualMachineDisk[] | null;
  readonly dns: readonly string[] | null;
  readonly dnsOpt: readonly string[] | null;
  readonly dnsSearch: readonly string[] | null;
  readonly domainName: string | null;
  readonly expose: readonly string[] | null;
  readonly externalId: string | null;
  readonly extraHosts: readonly string[] | null;
  readonly firstRunning: string | null;
  readonly firstRunningTS: number | null;
  readonly groupAdd: readonly string[] | null;
  readonly healthCheck: InstanceHealthCheck | null;
  readonly healthCmd: readonly string[] | null;
  readonly healthIntervalMillis: number | null;
  readonly healthRetries: number | null;
  readonly healthStartIntervalMillis: number | null;
  readonly healthStartPeriodMillis: number | null;
  readonly healthState: "healthy" | "unhealthy" | "updating-healthy" | "updating-unhealthy" | "initializing" | null;
  readonly healthTimeoutMillis: number | null;
  readonly hostId: string | null;
  readonly hostname: string | null;
  readonly imageUuid: string | null;
  readonly instanceLinks: Readonly<Record<string, string>> | null;
  readonly ipcMode: "host" | "private" | "shareable" | "none" | null;
  readonly kind: string | null;
  readonly labels: Readonly<Record<string, string>>;
  readonly logConfig: LogConfig | null;
  readonly memory: number | null;
  readonly memoryMb: number | null;
  readonly memoryReservation: number | null;
  readonly memorySwap: number | null;
  readonly memorySwappiness: number | null;
  readonly milliCpuReservation: number | null;
  readonly name: string | null;
  readonly nativeContainer: boolean;
  readonly netAlias: readonly string[] | null;
  readonly networkIds: readonly string[] | null;
  readonly networkMode: "none" | "bridge" | "host" | "managed" | "container" | null;
  readonly oomKillDisable: boolean | null;
  readonly oomScoreAdj: number | null;
  readonly pidsLimit: number | null;
  readonly platform: string | null;
  readonly ports: readonly string[] | null;
  readonly primaryIpAddress: string;
  readonly registryCredentialId: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly requestedHostId: string | null;
  readonly restartPolicy: RestartPolicy | null;
  readonly runInit: boolean | null;
  readonly runtime: string | null;
  readonly secretReferences: readonly string[] | null;
  readonly secrets: readonly SecretMount[] | null;
  readonly securityOpt: readonly string[] | null;
  readonly shmSize: number | null;
  readonly startCount: number | null;
  readonly startOnCreate: boolean;
  readonly state: "creating" | "error" | "erroring" | "migrating" | "paused" | "purged" | "purging" | "removed" | "removing" | "requested" | "restarting" | "restoring" | "running" | "starting" | "stopped" | "stopping" | "updating-running" | "updating-stopped";
  readonly stopSignal: string | null;
  readonly stopTimeout: number | null;
  readonly storageOpt: Readonly<Record<string, string>> | null;
  readonly sysctls: Readonly<Record<string, string>> | null;
  readonly systemContainer: "NetworkAgent" | "LoadBalancerAgent" | null;
  readonly tmpfs: Readonly<Record<string, string>> | null;
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly ulimits: readonly Ulimit[] | null;
  readonly userdata: string | null;
  readonly usernsMode: "host" | null;
  readonly uts: "host" | null;
  readonly uuid: string | null;
  readonly validHostIds: readonly string[] | null;
  readonly vcpu: number | null;
  readonly version: string;
  readonly volumeDriver: string | null;
  readonly volumeOptions: Readonly<Record<string, VolumeOptions>> | null;
}

export interface VirtualMachineDisk extends Resource {
  readonly driver: string;
  readonly name: string | null;
  readonly opts: Readonly<Record<string, string>>;
  readonly root: boolean;
  readonly size: string;
}

export interface Volume extends Resource {
  readonly accountId: string | null;
  readonly alias: string | null;
  readonly binding: "bound" | "disposable" | "per-host" | "released" | "unbound" | null;
  readonly copy: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly description: string | null;
  readonly driver: string;
  readonly driverOpts: Readonly<Record<string, string>> | null;
  readonly externalId: string | null;
  readonly foundOn: readonly string[];
  readonly hostId: string | null;
  readonly imageId: string | null;
  readonly instanceId: string | null;
  readonly isHostPath: boolean;
  readonly isPrunable: boolean;
  readonly isWritten: boolean;
  readonly kind: string | null;
  readonly lastBackup: string | null;
  readonly lastBackupTS: number | null;
  readonly name: string | null;
  readonly nextBackup: string | null;
  readonly nextBackupTS: number | null;
  readonly ownerId: string | null;
  readonly path: string | null;
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly sizeBytes: number | null;
  readonly state: "activating" | "active" | "deactivating" | "inactive" | "purged" | "purging" | "registering" | "removed" | "removing" | "requested" | "restoring" | "updating-active" | "updating-inactive";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uri: string | null;
  readonly usedBy: readonly unknown[];
  readonly uuid: string | null;
}

export interface VolumeBinding extends Resource {
  readonly empty: boolean;
  readonly name: string;
}

export interface VolumeMoveCancel extends Resource {
  readonly uuid: string;
}

export interface VolumeMoveInput extends Resource {
  readonly hostId: string | null;
  readonly overwrite: boolean;
  readonly volumes: readonly string[];
}

export interface VolumeMovePlan extends Resource {
  readonly moves: readonly unknown[];
}

export interface VolumeOptions extends Resource {
  readonly driver: string | null;
  readonly options: Readonly<Record<string, string>> | null;
}

export interface VolumeRenaming extends Resource {
  readonly name: string;
}

export interface VolumeTask extends Resource {
  readonly accountId: string | null;
  readonly command: string | null;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly deadHostId: string | null;
  readonly description: string | null;
  readonly finished: string | null;
  readonly finishedTS: number | null;
  readonly hostId: string;
  readonly isPartial: boolean | null;
  readonly isScheduled: boolean;
  readonly kind: string | null;
  readonly loseData: boolean | null;
  readonly mode: "live" | "paused" | "stopped" | null;
  readonly name: string | null;
  readonly operation: "backup" | "restore" | "check" | "pool";
  readonly removed: string | null;
  readonly removedTS: number | null;
  readonly snapshots: Readonly<Record<string, string>> | null;
  readonly state: "activating" | "active" | "error" | "requested";
  readonly transitioning: "yes" | "no" | "error";
  readonly transitioningMessage: string | null;
  readonly transitioningProgress: number | null;
  readonly uuid: string | null;
  readonly volumeNames: readonly string[];
  readonly volumes: readonly string[];
}

export interface Webhook extends Resource {
  readonly accountId: string;
  readonly created: string | null;
  readonly createdTS: number | null;
  readonly environmentId: string;
  readonly name: string | null;
  readonly state: "active" | "removed";
  readonly url: string | null;
}
