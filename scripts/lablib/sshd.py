"""Runs OpenSSH's server on lab hosts under systemd, so that root logs in with a key of the lab."""

import subprocess
from collections.abc import Sequence

from scripts.lablib import ground
from scripts.lablib.lab import Lab
from scripts.lablib.systemd import SystemdHost


def serve_ssh(lab: Lab, hosts: Sequence[SystemdHost]) -> list[str]:
    """Start the servers, and return the settings (`ssh -o`) with which a client on any lab host logs in."""
    ground.install({"sshd": "openssh-server", "ssh": "openssh-client"}, lambda _: None)
    folder = lab.layout.host_folder(hosts[0].host)
    client, server, known = folder / "client-key", folder / "server-key", folder / "known-hosts"
    for key in (client, server):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    known.write_text(f"* {server.with_suffix('.pub').read_text()}")
    for host in hosts:
        settings = [f"HostKey={server}", f"AuthorizedKeysFile={client}.pub", "StrictModes=no", "UsePAM=no"]
        settings.append(f"SetEnv=HOME={lab.layout.home(host.host)}")
        command = " ".join(["/usr/sbin/sshd -D -f /dev/null", *(f"-o{each}" for each in settings)])
        unit = f"[Service]\nType=notify\nRuntimeDirectory=sshd\nExecStart={command}\n"
        host.run("id sshd || useradd --system sshd")  # The host's /etc may be older than the package.
        host.run('echo "$UNIT" >/run/units/ssh.service && systemctl start ssh', env={"UNIT": unit})
    return [f"IdentityFile={client}", f"UserKnownHostsFile={known}", "IdentitiesOnly=yes", "BatchMode=yes"]
