"""Real directory servers for tests: OpenLDAP's `slapd`, and Samba as Active Directory.

    with slapd(folder) as directory:
        directory.add_person("carol")
        directory.add_group("ops", ["carol"])
        post("/v1/openldapconfig", {**directory.settings, "serviceAccountPassword": SERVICE_PASSWORD})

Both begin with the people alice and bob, whose password is PASSWORD, and the group devs, which has alice.
"""

import os
import socket
import subprocess
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from scripts.lablib import ground, procs
from scripts.lablib.errors import LabError

BASE = "dc=example,dc=com"
PASSWORD = "Correct-horse-7"
SERVICE_PASSWORD = "Service-secret-7"
_ADMIN_PASSWORD = "Admin-secret-7"
_SLAPD = {"slapd": "slapd", "ldapmodify": "ldap-utils", "openssl": "openssl"}
_SAMBA = {"samba": "samba", "winbindd": "samba-ad-dc", "ldapmodify": "ldap-utils", "openssl": "openssl"}
_SLAPD_CONFIG = """
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/nis.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload memberof
moduleload ppolicy
allow bind_anon_dn
{tls}
database mdb
suffix "{base}"
rootdn "cn=admin,{base}"
rootpw {password}
directory {folder}
dbnosync
{extra}
access to attrs=userPassword by anonymous auth
access to * by dn.exact="cn=corral,{base}" read by anonymous auth
overlay memberof
overlay ppolicy
"""


@dataclass(frozen=True, slots=True)
class DirectoryServer:
    """A running server on loopback."""

    folder: Path
    address: str
    port: int
    ldaps_port: int
    admin: str
    service_account: str
    process: subprocess.Popen[bytes]

    @property
    def settings(self) -> dict[str, str | int]:
        """The fields of its config in the API, without the password."""
        return {
            "server": self.address,
            "port": self.port,
            "domain": BASE,
            "serviceAccountUsername": self.service_account,
            "certificateAuthority": (self.folder / "cert.pem").read_text(),
            "connectionTimeout": 10_000,
        }

    def apply(self, ldif: str) -> None:
        """Change entries as the administrator; a record without `changetype` adds one."""
        argv = ["env", f"LDAPTLS_CACERT={self.folder}/cert.pem", "ldapmodify", "-a", "-x", "-Z"]
        _run([*argv, "-H", f"ldap://{self.address}:{self.port}", "-D", self.admin, "-w", _ADMIN_PASSWORD], ldif)

    def set(self, dn: str, attribute: str, *values: str) -> None:
        """Replace the values of an attribute."""
        lines = "".join(f"{attribute}: {value}\n" for value in values)
        self.apply(f"dn: {dn}\nchangetype: modify\nreplace: {attribute}\n{lines}")

    def delete(self, dn: str) -> None:
        self.apply(f"dn: {dn}\nchangetype: delete\n")

    def log(self) -> str:
        return (self.folder / "log").read_text(errors="replace")

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()

    def wait(self) -> None:
        ports, pid = (self.port, self.ldaps_port), os.getpid()
        procs.wait_until(
            lambda: self.process.poll() is not None or all(procs.listens(pid, port) for port in ports), 120, step=0.05
        )
        if not procs.listens(pid, self.port):
            raise LabError(f"the directory server does not start:\n{self.log()}")


class Slapd(DirectoryServer):
    """OpenLDAP, with entries that fit the defaults of `openldapconfig`."""

    def person(self, login: str) -> str:
        return f"uid={login},ou=people,{BASE}"

    def group(self, name: str) -> str:
        return f"cn={name},ou=groups,{BASE}"

    def add_person(self, login: str) -> None:
        self.apply(
            f"dn: {self.person(login)}\nobjectClass: inetOrgPerson\nobjectClass: extensibleObject\n"
            f"cn: {login}\nsn: Example\ngivenName: {login.title()}\nuserPassword: {PASSWORD}\n"
        )

    def add_group(self, name: str, logins: Sequence[str], number: int = 5000) -> None:
        members = "".join(f"memberUid: {login}\n" for login in logins)
        self.apply(f"dn: {self.group(name)}\nobjectClass: posixGroup\ngidNumber: {number}\n{members}")

    def disable(self, login: str) -> None:
        self.set(self.person(login), "pwdAccountLockedTime", "000001010000Z")


@contextmanager
def slapd(folder: Path, *, extra: str = "", has_tls: bool = True) -> Iterator[Slapd]:
    """Run OpenLDAP in a folder; `extra` has further lines for the configuration of its database."""
    ground.install(_SLAPD, print)
    _make_certificate(folder, "127.0.0.1")
    tls = f"TLSCertificateFile {folder}/cert.pem\nTLSCertificateKeyFile {folder}/key.pem" if has_tls else ""
    config = folder / "slapd.conf"
    config.write_text(_SLAPD_CONFIG.format(tls=tls, base=BASE, password=_ADMIN_PASSWORD, folder=folder, extra=extra))
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        port, ldaps_port = one.getsockname()[1], other.getsockname()[1]
    urls = f"ldap://127.0.0.1:{port} {'ldaps' if has_tls else 'ldap'}://127.0.0.1:{ldaps_port}"
    process = _start(["/usr/sbin/slapd", "-f", str(config), "-h", urls, "-d", "stats"], folder)
    server = Slapd(folder, "127.0.0.1", port, ldaps_port, f"cn=admin,{BASE}", f"cn=corral,{BASE}", process)
    try:
        server.wait()
        server.apply(
            f"dn: {BASE}\nobjectClass: dcObject\nobjectClass: organization\no: Example\n\n"
            f"dn: ou=people,{BASE}\nobjectClass: organizationalUnit\n\n"
            f"dn: ou=groups,{BASE}\nobjectClass: organizationalUnit\n\n"
            f"dn: {server.service_account}\nobjectClass: person\nsn: Corral\nuserPassword: {SERVICE_PASSWORD}\n"
        )
        server.add_person("alice")
        server.add_person("bob")
        server.add_group("devs", ["alice"])
        yield server
    finally:
        server.stop()


class Samba(DirectoryServer):
    """A domain controller of EXAMPLE, or example.com."""

    def dn(self, name: str) -> str:
        return f"cn={name},cn=Users,{BASE}"

    def add_person(self, login: str, password: str = PASSWORD) -> None:
        quoted = b64encode(f'"{password}"'.encode("utf-16-le")).decode()
        self.apply(
            f"dn: {self.dn(login)}\nobjectClass: user\nsAMAccountName: {login}\n"
            f"userPrincipalName: {login}@example.com\nunicodePwd:: {quoted}\nuserAccountControl: 512\n"
        )

    def add_group(self, name: str, members: Sequence[str]) -> None:
        lines = "".join(f"member: {self.dn(member)}\n" for member in members)
        self.apply(f"dn: {self.dn(name)}\nobjectClass: group\nsAMAccountName: {name}\n{lines}")


@contextmanager
def samba(folder: Path) -> Iterator[Samba]:
    """Make a domain and run its LDAP service.  Samba's ports are fixed, so it gets an address of its own."""
    ground.install(_SAMBA, print)
    if not Path("/usr/share/samba/setup/ad-schema").exists():
        ground.apt(["install", "--yes", "--no-install-recommends", "samba-ad-provision"])
    address = f"127.89.{os.getpid() >> 8 & 255}.{os.getpid() % 254 + 1}"
    _make_certificate(folder, address)
    options = {
        "interfaces": f"{address}/8",
        "bind interfaces only": "yes",
        "server services": "ldap",
        "posix:eadb": f"{folder}/eadb.tdb",
        "tls certfile": f"{folder}/cert.pem",
        "tls keyfile": f"{folder}/key.pem",
        "tls cafile": f"{folder}/cert.pem",
        "log file": f"{folder}/log",
        "pid directory": f"{folder}/run",
        "ncalrpc dir": f"{folder}/run/ncalrpc",
    }
    config = folder / "etc/smb.conf"
    argv = ["samba-tool", "domain", "provision", "--server-role=dc", "--dns-backend=NONE", "--host-name=dc"]
    argv += ["--realm=EXAMPLE.COM", "--domain=EXAMPLE", f"--adminpass={_ADMIN_PASSWORD}", f"--targetdir={folder}"]
    _run([*argv, "--configfile=/dev/null", *(f"--option={name}={value}" for name, value in options.items())])
    process = _start(["/usr/sbin/samba", "-i", "-M", "single", "-s", str(config)], folder)
    server = Samba(folder, address, 389, 636, "Administrator@example.com", "corral@example.com", process)
    try:
        server.wait()
        server.add_person("corral", SERVICE_PASSWORD)
        server.add_person("alice")
        server.add_person("bob")
        server.add_group("devs", ["alice"])
        yield server
    finally:
        server.stop()


def _make_certificate(folder: Path, address: str) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    argv = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    argv += ["-subj", "/CN=directory", "-addext", f"subjectAltName=IP:{address}"]
    _run([*argv, "-out", str(folder / "cert.pem"), "-keyout", str(folder / "key.pem")])


def _start(argv: Sequence[str], folder: Path) -> subprocess.Popen[bytes]:
    with (folder / "log").open("ab") as log:
        return subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def _run(argv: Sequence[str], text: str = "") -> None:
    done = subprocess.run(argv, input=text, capture_output=True, text=True, check=False)
    if done.returncode:
        raise LabError(f"{argv[0]} failed: {done.stderr.strip()}")
