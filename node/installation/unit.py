"""Renders and parses Corral's systemd unit file (systemd.service(5), systemd.exec(5)).

The hardening limits accidents and simple exploits.  It is not a security boundary: a process that may use Docker is
root on its host.
"""

import shlex
from collections.abc import Sequence
from pathlib import Path

from node.config import Folders
from node.installation.layout import DEFAULT_INSTALL_DIR, InstallDir, find_install_dir

NAME = "corral.service"
UNIT = Path("/etc/systemd/system") / NAME
PACKAGED = (Path("/usr/lib/systemd/system") / NAME, Path("/lib/systemd/system") / NAME)
"""Where a package has put its unit."""
SYSTEMD = Path("/run/systemd/system")
"""Exists only if systemd runs (sd_booted(3))."""
CONDITION = "ConditionPathExists="
"""The start of the unit's line that names the node's identity file, without which systemd does not start it."""
_HARDENING = """\
# The overlay and port 53; secrets' files and Docker's folders; lookups from inside a container's network.
CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW CAP_NET_BIND_SERVICE
CapabilityBoundingSet=CAP_CHOWN CAP_FOWNER CAP_DAC_OVERRIDE CAP_DAC_READ_SEARCH
CapabilityBoundingSet=CAP_SYS_ADMIN CAP_SYS_PTRACE
# Restored volumes have all their modes and special files; so there is no RestrictSUIDSGID.
CapabilityBoundingSet=CAP_FSETID CAP_MKNOD CAP_SETFCAP
# Git fetches catalogs as a user without rights, and is ended if it takes too long.
CapabilityBoundingSet=CAP_SETUID CAP_SETGID CAP_KILL
# A deployment from git runs in a sandbox: with this, mount, chroot, and the namespaces mnt and pid.
CapabilityBoundingSet=CAP_SYS_CHROOT
NoNewPrivileges=yes
# /run, /var and /opt stay the host's own: Docker mounts files from there, and upgrades write there.
ProtectSystem=full
ProtectHome=read-only
ProtectKernelTunables=yes
ProtectKernelModules=yes
ProtectKernelLogs=yes
ProtectControlGroups=yes
ProtectClock=yes
ProtectHostname=yes
DevicePolicy=closed
DeviceAllow=/dev/net/tun rw
# Any container can put a device file into its volume.  A restore may make these, but not open them.
DeviceAllow=char-* m
DeviceAllow=block-* m
RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 AF_NETLINK AF_PACKET
RestrictNamespaces=net mnt pid
RestrictRealtime=yes
LockPersonality=yes
SystemCallArchitectures=native
SystemCallFilter=@system-service mount chroot
# A backup reads through a mount that follows no links.
SystemCallFilter=open_tree mount_setattr
SystemCallErrorNumber=EPERM
"""


def render_unit(command: Sequence[str], folders: Folders | None = None) -> str:
    """Return the unit that runs a command, for the node in these folders."""
    usual = Folders()
    folders = folders or usual
    written = (folders.data, folders.run, (find_install_dir() or InstallDir()).path)
    others = [_quoted(f"-{each}") for each in written if each not in (usual.data, usual.run, DEFAULT_INSTALL_DIR)]
    writable = " ".join(["-/proc/sys/net", *others])
    return f"""\
[Unit]
Description=Corral node
After=network-online.target docker.service
Wants=network-online.target docker.service
# A host that has left its cluster must not found a new one at the next boot.
{CONDITION}{str(folders.data).replace("%", "%%")}/identity
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart={" ".join(_quoted(word).replace("$", "$$") for word in command)}
# The DNS server and wireguard-go outlive the daemon.
KillMode=process
Restart=on-failure
RestartSec=2
TimeoutStartSec=infinity
TimeoutStopSec=20
# Long enough for a very slow host to load another release into the same process.
WatchdogSec=300
OOMScoreAdjust=-500
OOMPolicy=continue
LimitNOFILE=65536
# A core dump would have the cluster's keys.
LimitCORE=0

{_HARDENING}ReadWritePaths={writable}

[Install]
WantedBy=multi-user.target
"""


def identity_of(unit: str) -> Path | None:
    """Return the path of the node's identity file from the text of a unit file, or None if it names none."""
    found = [line.removeprefix(CONDITION) for line in unit.splitlines() if line.startswith(CONDITION)]
    return Path(found[0].replace("%%", "%")) if found else None


def options_of(unit: str) -> list[str]:
    """Return the arguments after `start` in the ExecStart line of `unit`, which is the text of a unit file.

    Raises ValueError if a quote is not closed.
    """
    line = next((each for each in unit.splitlines() if each.startswith("ExecStart=")), "")
    words = shlex.split(line.replace("%%", "%").replace("$$", "$"))
    return words[words.index("start") + 1 :] if "start" in words else []


def _quoted(word: str) -> str:
    """Quote a word as systemd.syntax(7) wants it; % means something in a unit."""
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n").replace("%", "%%")
    return f'"{escaped}"' if any(character.isspace() or character == "'" for character in word) else escaped
