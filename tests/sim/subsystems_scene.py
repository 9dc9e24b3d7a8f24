"""The scene `subsystems`: the commands of alerts, backups, catalogs, logins, machines, orchestrators and the like.

Random fields almost never get past their revisions, epochs and sealed secrets, so each command here is fitted to the
state first, and then some get one senseless field.  The rules are those of the scene `limits`.  No host carries
anything out.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from msgspec.structs import replace

from node import commands as c
from node.model import CLUSTER_WIDE, DEFAULT_ENVIRONMENT_ID, Change, Host, SealedSecret, State, WantedLink
from node.model.catalog import CatalogCopy
from node.model.git_sources import GitCommit
from node.model.login_providers import ExternalIdentity
from node.model.state_backups import Restore
from node.model.volume_backups import TaskVolume
from node.state.secrets import keys_of
from node.state.tables.redeploys import next_number
from node.state.tables.resealing import digest_of
from node.state.texts.places import private_texts
from tests.fakes.states import admit, done, with_service, with_stack
from tests.sim.limits_scene import HOSTS, START_MS, LimitsStory
from tests.sim.state_wishes import DOMAINS, WEB, Wisher

RIVAL = 3
"""The service of a second stack, which asks for a path of the first one's domain."""
CONFUSED = 0.2
"""Chance that a fitted command gets one senseless field."""
PEM = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"

Choices = Iterator[tuple[type[c.Command], dict[str, Any]]]
"""Types of commands that the state may accept now, each with the fields that must fit it."""


def _live[T](table: Mapping[int, T]) -> list[T]:
    return [row for row in table.values() if getattr(row, "removed", None) is None]


def _hosts_of(state: State, orchestration: str) -> list[Host]:
    return [row for row in _live(state.hosts) if state.environments[row.environment_id].orchestration == orchestration]


def _secret(state: State, environment_id: int = CLUSTER_WIDE) -> dict[str, Any]:
    newest = max((key.id for key in keys_of(state, environment_id)), default=0)
    return {"secret": SealedSecret(key_id=newest, box=state.last_at.to_bytes(8))}


def _new_key(state: State, environment_id: int) -> c.AddEnvironmentKey:
    after = max((key.id for key in keys_of(state, environment_id)), default=0)
    copies = {host.seal_name: b"copy" for host in _live(state.hosts)}
    uuid = f"key {environment_id} {after}"
    return c.AddEnvironmentKey(uuid=uuid, environment_id=environment_id, after=after, public=bytes(32), copies=copies)


def _alerts(state: State) -> Choices:
    yield c.AddAlertReceiver, {"scope": CLUSTER_WIDE, **_secret(state)}
    yield c.AddAlertSilence, {"scope": DEFAULT_ENVIRONMENT_ID}
    if _live(state.alert_silences):
        yield c.RemoveAlertSilence, {}
    for row in _live(state.alert_receivers):
        yield c.QueueAlerts, {"id": row.id, "revision": row.revision}
        yield c.RecordAlertDelivery, {"id": row.id}
        yield c.RecordAlertRefusal, {"id": row.id}
        yield c.ReportOutageAlert, {"id": row.id, "outages": row.outages}
        yield c.RemoveAlertReceiver, {"id": row.id}


def _backups(state: State) -> Choices:
    place = {"environment_id": DEFAULT_ENVIRONMENT_ID}
    yield c.RecordBackup, {}
    if state.cluster.is_paused:
        yield c.ResumeCluster, {}
    yield c.SetBackupRepository, {"location": "/backups", **place, **_secret(state, DEFAULT_ENVIRONMENT_ID)}
    for row in _live(state.backup_repositories):
        volumes = (TaskVolume(title="rows", name="rows", snapshot="0" * 8),)
        yield c.CreateVolumeTask, {"host_id": 1, "dead_host_id": 0, "volumes": volumes, **place}
        yield c.CreateVolumeTask, {"host_id": 1, "dead_host_id": 0, "operation": "check", "volumes": (), **place}
        yield c.SetBackupSchedule, {"id": row.id, "backup": {} if row.backup else {"every": "6h"}}
        yield c.RemoveBackupRepository, {"id": row.id}
    for task in state.volume_tasks.values():
        if task.finished is None and task.host_id in state.hosts:
            yield c.ReportVolumeTask, {"id": task.id, "node": state.hosts[task.host_id].node}
            yield c.CancelVolumeTask, {"id": task.id}


def _volumes(state: State) -> Choices:
    place = {"environment_id": DEFAULT_ENVIRONMENT_ID}
    results = (c.SearchResult(name="found", found=(1, 2), silent=(3,)), c.SearchResult(name="/srv/found", found=(1,)))
    yield c.RecordVolumeSearch, {"results": results, **place}
    yield c.RecordVolumeSearch, {"results": (), "ended": ("found", "/srv/found"), **place}
    for row in list(state.volumes.values())[-2:]:
        host = state.hosts[row.host_id or min(state.hosts)]
        yield c.ReportVolumes, {"node": host.node, "inodes": {row.id: state.last_at % 3}}
        yield c.BindVolume, {"name": row.name, "host_id": 1 + state.last_at % HOSTS}
        yield c.RenameVolume, {"name": row.name, "alias": f"alias{state.last_at % 3}", **place}
        yield c.ForgetVolume, {"name": row.name, "host_id": host.id}


def _catalogs(state: State) -> Choices:
    copy = CatalogCopy(commit=f"{state.last_at:x}", digest="0" * 64, size=1, templates=1, release="", host_id=1)
    remote = {"url": "https://git.example/catalog", "copy": copy, **_secret(state)}
    yield c.AddCatalogSource, remote
    for row in _live(state.catalog_sources):
        yield c.UpdateCatalogSource, {"id": row.id, **remote}
        yield c.ReportCatalogRefresh, {"id": row.id, "after": row.fetched, "copy": copy}
        yield c.RemoveCatalogSource, {"id": row.id}


def _domains(state: State) -> Choices:
    place, secret = {"environment_id": DEFAULT_ENVIRONMENT_ID}, _secret(state, DEFAULT_ENVIRONMENT_ID)
    domain = {"name": DOMAINS[0][0].name, **place}
    yield c.UpdateService, {"id": 1}  # Gives the service that domain, or takes it away.
    yield c.UpdateService, {"id": RIVAL, "domains": DOMAINS[1]}
    yield c.AddDomainIssuer, {"cert": PEM, "thumbprint": "a" * 43, **place, **secret}
    yield c.StoreDomainCertificate, {"chain": PEM, "begins": 0, "ends": state.last_at, **domain, **secret}
    api_domain = "" if state.environments[DEFAULT_ENVIRONMENT_ID].api_domain else "b.a.example"
    yield c.UpdateEnvironment, {"id": DEFAULT_ENVIRONMENT_ID, "api_domain": api_domain, "allows_host_privileges": True}
    yield c.AddDnsProvider, {"driver": "cloudflare", "url": "", "access_key": "", **domain, **secret}
    for provider in _live(state.dns_providers):
        yield c.RemoveDnsProvider, {"id": provider.id}
    for row in state.domain_certificates.values():
        yield c.RenewDomainCertificate, domain
        yield c.SuggestDomainRenewal, {"revision": row.revision, "renew_at": state.last_at, **domain}
        for kind in (c.ClaimDomainOrder, c.ReportDomainProblem, c.DropDomainCertificate):
            yield kind, {"revision": row.revision, **domain}


def _key_rotations(state: State) -> Choices:
    yield c.RotateKeys, {}
    rotation = state.cluster.key_rotation
    yield c.EndResealing, {"rotation": rotation.number if rotation else 0}
    for row in _live(state.stacks)[:1]:
        texts = {digest_of(row.environment_id, each): "resealed" for each in private_texts(row)}
        yield c.ResealTexts, {"rows": (Change("stacks", row.id),), "texts": texts}
    if rotation is not None and rotation.step == "done":
        copies = {host.node: b"copy" for host in _live(state.hosts)}
        yield c.InstallKeys, {"number": rotation.number + 1, "cause": rotation.due, "copies": copies}
    elif rotation is not None:
        for kind in (c.ConfirmKeyStep, c.EndKeyStep):
            yield kind, {"number": rotation.number, "step": rotation.step}


def _links(state: State) -> Choices:
    yield c.AddServiceLink, {"id": 1, "link": WantedLink(service_id=2)}
    for row in _live(state.services):
        for link in row.links:
            yield c.RemoveServiceLink, {"id": row.id, "link": WantedLink(service_id=link.service_id, name=link.name)}


def _logins(state: State) -> Choices:
    groups = (ExternalIdentity(type="github_team", id="1"),)
    said = {"groups": groups, **_secret(state)}
    yield c.DraftProvider, {"kind": "githubconfig", "settings": "{}", "realm": "a", "allowed": groups, **_secret(state)}
    for row in state.login_providers.values():
        person = ExternalIdentity(type="github_user", id=str(state.last_at % 3))
        yield c.AdmitPerson, {"provider_id": row.id, "identity": person, "sets_up": row.state == "draft", **said}
        if row.state == "active":
            yield c.SetSiteAccess, {"id": row.id, "allowed": ()}
            yield c.DisableProvider, {}
    for known in state.external_accounts.values():
        yield c.ConfirmPerson, {"id": known.id, "before": known.confirmed_until, "identity": known.identity, **said}
        yield c.EndAllSessions, {"id": known.id}


def _second_factors(state: State) -> Choices:
    yield c.AddSecondFactor, _secret(state)
    yield c.ApproveLogin, {}
    for row in state.second_factors.values():
        yield c.TrySecondFactor, {"id": row.id, "failures": row.failures}
        yield c.RemoveSecondFactor, {"account_id": row.account_id}
    for account in state.accounts.values():
        if account.approval is not None:
            yield c.UseLoginApproval, {"account_id": account.id, "request": account.approval.request}


def _machines(state: State) -> Choices:
    yield c.CreateMachine, {"host_environment_id": DEFAULT_ENVIRONMENT_ID, "driver": "digitalocean", **_secret(state)}
    for row in _live(state.machines):
        yield c.ClaimMachine, {"id": row.id, "token_id": f"m{row.id}"}
        yield c.ReportMachine, {"id": row.id, "before": row.state}
        yield c.SetMachineKeys, {"id": row.id, **_secret(state)}
        yield c.RemoveMachine, {"id": row.id}


def _orchestrators(state: State) -> Choices:
    for host in _hosts_of(state, "swarm"):
        environment = state.environments[host.environment_id]
        seen = {"chosen_at": environment.chosen_at, "epoch": environment.swarm.epoch if environment.swarm else 0}
        yield c.ClaimSwarm, {"node": host.node, **seen}
        yield c.RecordSwarm, {"node": host.node, **seen}
        yield c.RecoverSwarm, {"host_id": host.id, **seen}
    for host in _hosts_of(state, "kubernetes"):
        launch = replace(WEB, is_system=True, requested_host_id=host.id, network_mode="host")
        yield c.AddControlPlane, {"environment_id": host.environment_id, **_secret(state, host.environment_id)}
        yield c.KeepSystemServices, {"node": host.node, "services": {f"etcd-{host.id}": launch}}
        for row in state.control_planes.values():
            yield c.SetControlHosts, {"id": row.id, "revision": row.revision}
            yield c.RecoverEtcd, {"host_id": host.id, "epoch": row.epoch}


def _redeploys(state: State) -> Choices:
    for row in _live(state.stacks)[:1]:
        yield c.AddWebhook, {"id": row.id}
        yield c.RedeployStack, {"id": row.id}
        yield c.AdvanceRedeploy, {"id": row.id, "number": next_number(row)}
        yield c.DeployRelease, {"id": row.id, "key": "k"}
        services = tuple(c.StackService(uuid=f"{name}{row.id}", name=name, launch=WEB) for name in "ab")
        new = c.CreateStack(uuid=f"r{row.id}", environment_id=row.environment_id, name="released", services=services)
        yield c.DeployRelease, {"id": 0, "key": "k", "upgrade": new, "order": {"a": ("b",)}, "after": 0}
        if release := row.open_release:
            yield c.AdvanceRelease, {"id": row.id, "number": release.number}
        for webhook in row.webhooks:
            yield c.RemoveWebhook, {"id": row.id, "key": webhook.key}


def _git_sources(state: State) -> Choices:
    url = "https://git.example/shop"
    config = {"url": url, "branch": "main", "path": "", "domain": "", "host_key": "", **_secret(state)}
    for row in _live(state.stacks)[:1]:
        yield c.SetGitSource, {"id": row.id, **config}
        if row.id in state.git_sources:
            # Three times each, or a change of the source would mostly come first, and cancel the redeploy.
            if redeploy := row.running_redeploy:
                step = {"id": row.id, "redeploy": redeploy.number, "commit": GitCommit(id=f"{state.last_at:x}")}
                yield from [(c.AdvanceGitDeployment, step)] * 3
            else:
                yield from [(c.AdvanceRedeploy, {"id": row.id, "number": next_number(row)})] * 3
            yield c.RedeployStack, {"id": row.id, "is_forced": True}
            yield c.ReportGitFetch, {"id": row.id, "url": url}
            yield c.RemoveGitSource, {"id": row.id}


SUBSYSTEMS: tuple[Callable[[State], Choices], ...] = (
    *(_alerts, _backups, _catalogs, _domains, _git_sources, _key_rotations, _links),
    *(_logins, _second_factors, _machines, _orchestrators, _redeploys, _volumes),
)


class SubsystemsStory(LimitsStory):
    """One life of a cluster that was restored from a backup, and has an environment for each orchestrator."""

    crowds = ()

    def _first_state(self) -> State:
        state = done(with_service(super()._first_state(), "db"), c.UpdateService(id=1, domains=DOMAINS[0]))
        state = with_service(with_stack(state, "rival"), stack_id=2)
        state = done(state, c.EnableLocalAuth(uuid="p", member_uuid="m", login="root", name="root", secret_hash="x"))
        for number, name in enumerate(("swarm", "kubernetes"), HOSTS + 1):
            state = done(state, replace(c.CreateEnvironment(uuid=name, name=name), orchestration=name))
            state = done(state, admit(number, max(state.environments)))
        for environment_id in (CLUSTER_WIDE, *state.environments):
            state = done(state, _new_key(state, environment_id))
        state = done(state, c.UpdateStack(id=1, variables={"A": "plain"}))
        restore = Restore(at=START_MS, is_paused=True)
        return replace(state, cluster=replace(state.cluster, restore=restore, resealing="plain"))

    def _draw(self) -> c.SingleCommand:
        rng, state = self.rng, self._state
        if rng.random() < 0.1:
            return super()._draw()
        if rng.random() < 0.05:
            return _new_key(state, rng.choice([CLUSTER_WIDE, *state.environments]))
        kind, fields = rng.choice([choice for subsystem in SUBSYSTEMS for choice in subsystem(state)])
        command: c.SingleCommand = Wisher(rng, state, HOSTS).make(kind, **fields)
        return self._fool().confuse(command) if rng.random() < CONFUSED else command
