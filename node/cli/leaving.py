"""`leave --force` while the daemon is stopped: does the daemon's local cleanup, without notifying other hosts."""

import click
import trio

from dns.control import ControlError, remove_lock, terminate_server
from node.cli.contained import check_container
from node.cli.errors import CliError, with_program_name
from node.cli.hosting import DaemonSettings, detect_leftovers, engine_version_fetcher, load_identity, locked_data_folder
from node.cli.joining.leftovers import LeftoversError
from node.cli.session import ApiSession
from node.config import Folders
from node.engine.balancer_folder import drop_balancers
from node.engine.own_containers import retire
from node.engine.secret_folder import SecretFolder
from node.installation.container import IS_IMAGE
from node.ports import EngineError, StreamingEngine
from node.store.identity import Identity
lazy from node.capabilities.orchestrators.part import remove_stopped
lazy from node.engine.dockerd import DockerEngine


def leave_stopped(session: ApiSession, folders: Folders, engine: str, *, yes: bool) -> None:
    """Take this host out of its cluster while its daemon is stopped, after a confirmation that `yes` skips.

    Removes Kubernetes or Swarm, the containers, the overlay network, the DNS server and the daemon's data; volumes
    stay. `engine` is "docker" or "memory" (simulated). Raises CliError if something cannot be removed.
    """
    settings = DaemonSettings(folders, engine, bind=None, dns_listen=(), log_format="text", log_level="info")
    if IS_IMAGE:
        check_container(folders)
    identity = load_identity(settings)
    if identity is None:
        raise CliError("there is nothing to leave", f"{folders.data} belongs to no cluster", "check --data-dir")
    with locked_data_folder(settings) as folder:
        what = f"its containers and its copy of the state of cluster {identity.cluster_id[:12]}"
        session.confirm(f"Remove from {identity.name} {what}? If it is the last host, the cluster ends.", yes=yes)
        try:
            trio.run(_remove_traces, settings, identity)
        except (EngineError, LeftoversError, ControlError) as error:
            raise CliError("this host is not clean yet", str(error), "see to that, and run this again") from None
        # The data goes last: until then the command can be repeated.
        folder.wipe()
        folder.discard_if_fresh()
    then = with_program_name(f"if other hosts still list it, run `node host rm {identity.name}` on one")
    click.echo(f"{identity.name} has left; {then}")


async def remove_orchestrator(folders: Folders, cluster_id: str = "") -> None:
    """Remove Kubernetes or Swarm from this host.

    Call it before deleting the data folder, where pods may have mounts.

    `cluster_id` is the id of the Corral cluster that the host was in; empty if unknown.
    """
    try:
        await remove_stopped(folders.data, _docker_engine(folders, cluster_id))
    except EngineError as error:
        raise CliError("this host is not clean yet", str(error), "see to that, and run this again") from None


def _docker_engine(folders: Folders, cluster_id: str) -> StreamingEngine:
    return DockerEngine(cluster_id, resolv_dir=folders.data / "resolv")


async def _remove_traces(settings: DaemonSettings, identity: Identity) -> None:
    folders = settings.folders
    await engine_version_fetcher(settings)()  # Without Docker it would seem that there are no containers.
    if (leftovers := await detect_leftovers(settings)) is not None:
        found = leftovers.check(folders.data, is_joining=True)
        if found is not None and found.level == "fail":
            raise CliError("nothing was removed", found.detail, found.try_)
        await remove_orchestrator(folders, identity.cluster_id)
        await leftovers.remove()
        await _docker_engine(folders, identity.cluster_id).local_images.clear_tainted_cache()
    await terminate_server(folders.dns_socket)
    SecretFolder(folders.secrets).drop(besides=())
    drop_balancers(folders.balancers, besides=())
    folders.api_socket.unlink(missing_ok=True)
    folders.welcome.unlink(missing_ok=True)
    if IS_IMAGE:
        await trio.to_thread.run_sync(retire)
    remove_lock(folders.dns_socket)
