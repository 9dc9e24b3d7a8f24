"""Renders the join script (`GET scripts/TOKEN`), and the one-line join command that downloads and runs it.

The script is POSIX sh, needs a valid join token, and changes nothing before it knows that the host can join.  It never
passes the token as an argument, which would show in the process list.  The command contains the digests of the script
and of the archive, so plain HTTP is enough.  The archive differs between architectures, so its digest is an argument of
the script.  Over HTTPS, curl sends the token only to a server that the system's trust store or the cluster's CA vouches
for; the command carries that CA.  See docs/reference/api.md, "Adding hosts with a script".
"""

import hashlib
import re
import shlex
import ssl

from node.config import VERSION
from node.installation.bootstrap import SHELL_FUNCTIONS
from node.model import State
from node.plan.tokens import why_token_refused
from protocol.admission import proof_of
from protocol.errors import DecodeError
from protocol.tokens import parse_token

PINNED = "join.sh"
"""Name of the script that the join command fetches.  Its bytes are the same for all clients and nodes of a release."""
_SAFE = re.compile(r"[A-Za-z0-9_.:/\[\]-]*\Z")


def is_valid_join_token(state: State, text: str, now: int) -> bool:
    """Whether `text` is a join token that is valid at `now`, in epoch milliseconds. The token is never logged."""
    try:
        token = parse_token(text)
    except DecodeError:
        return False
    return why_token_refused(state, proof_of(token), now / 1000) is None


def render_join_command(url: str, token: str, archive: str, ca: bytes, *, shell: str = "sudo sh") -> str:
    """Return the shell line that downloads the join script from the node at `url`, verifies it and runs it.

    `archive` is the SHA-256 of the archive that this node serves. `ca` is the DER certificate of the cluster's CA,
    which verifies an HTTPS `url` if the new host's trust store does not.
    """
    digest = hashlib.sha256(render_pinned(token).rstrip("\n").encode()).hexdigest()  # `$(…)` strips them.
    trust, curl, arguments = "", "curl -fsSL", f"{shlex.quote(url)} {archive}"
    if url.startswith("https:"):
        # A proxy may show another certificate than the node, and `--cacert` can replace the system's trust store.  So a
        # request without the token finds out which of the two applies.
        pem = ssl.DER_cert_to_PEM_cert(ca).replace("\n", r"\n")
        probe = f"curl -sm 20 -o /dev/null {shlex.quote(f'{url}/v1/join')}"
        trust = f"ca='{pem}'; set --; {probe} || set -- --cacert /dev/stdin; "
        curl, arguments = f'printf %b "$ca" | {curl} "$@"', f'{arguments} "$ca"'
    fetch = f"s=$({curl} {shlex.quote(f'{url}/v1/scripts/{token}/{PINNED}')}) || exit"
    complaint = "corral: the script was altered, or is of another release: get a new line from that node"
    verify = f"""printf %s "$s" | sha256sum | grep -q {digest} || {{ echo '{complaint}' >&2; exit 1; }}"""
    return f"""({trust}{fetch}; {verify}; printf %s "$s" | {shell} -s {arguments})"""


def render_pinned(token: str) -> str:
    """Return the node-independent script, to which the join command passes the node's URL as an argument."""
    return render_script("", token, "", "")


def render_script(base: str, token: str, client: str, archive: str) -> str:
    """Return the join script, or raise ValueError if an argument has characters that are unsafe in it.

    `base` is the node's URL as the joining host sees it, and `client` is that host's IP address. `archive` is the
    SHA-256 of the node's archive.
    """
    for word in (base, token, client, archive):
        if not _SAFE.match(word):
            raise ValueError("a word that does not belong into a script")
    words = {"@BASE@": base, "@TOKEN@": token, "@CLIENT@": client, "@DIGEST@": archive}
    words |= {"@VERSION@": VERSION, "@FUNCTIONS@": SHELL_FUNCTIONS}
    return re.sub("|".join(words), lambda match: words[match[0]], _SCRIPT)


_SCRIPT = """#!/bin/sh
# Makes this host a member of a Corral cluster.  Arguments, if any: the URL of a node, the digest of its archive,
# and for https the cluster's CA certificate in PEM, with escaped line breaks.
# It installs the release that runs there, and runs `corral join --detach`, which leaves a service.
set -eu

export CATTLE_REGISTRATION_ACCESS_KEY='registrationToken'
export CATTLE_REGISTRATION_SECRET_KEY='@TOKEN@'
export CATTLE_URL='@BASE@/v1'
export DETECTED_CATTLE_AGENT_IP='@CLIENT@'
[ $# = 0 ] || CATTLE_URL=$1/v1
base=${CATTLE_URL%/v1}
digest=${2:-@DIGEST@}
ca=${3:-}

@FUNCTIONS@
find_corral() {
    # Another release is replaced, unless it is a package's.  Another program is called `node` too.
    for name in corral "$place/current/bin/corral" node; do
        found=$(command -v "$name") || continue
        if [ "$found" = /usr/bin/corral ] || [ "$("$found" --version 2>/dev/null)" = 'Corral @VERSION@' ]; then
            printf %s "$found"
            return
        fi
    done
}

choose_trust() {
    cacert=
    if [ -n "$ca" ] && ! curl -sm 20 -o /dev/null "$CATTLE_URL/join"; then
        cacert=$work/ca.pem
        printf %b "$ca" >"$cacert"
    fi
}

fetch() {
    # The URL has the token in it: it is handed over where no list of processes shows it.
    printf 'url = "%s"\\n' "$CATTLE_URL/scripts/$CATTLE_REGISTRATION_SECRET_KEY/$1" |
        curl -fsS -o "$work/$1" --retry 5 ${cacert:+--cacert "$cacert"} -K -
}

install_corral() (
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    choose_trust
    archive=corral-@VERSION@-linux-$(uname -m).tar.xz
    fetch "$archive" ||
        fail "the node did not hand out $archive: it has none if its architecture is another, or if pip installed it" \\
            'a line from another node; or install that archive here with scripts/install, and run this again'
    [ "$(sha256sum <"$work/$archive")" = "$digest  -" ] ||
        fail 'the archive was altered, or is of another build' 'get a new line from that node, and check the network'
    install_archive "$work/$archive"
)

[ "$(id -u)" = 0 ] || fail 'only root can join a host' 'pipe this script into: sudo sh'

docker version >/dev/null 2>&1 ||
    fail 'no Docker engine answers on this host' \\
        'apt-get install docker.io (on Debian 13 also docker-cli docker-buildx), start it, and run this again'

corral=$(find_corral)
if [ -z "$corral" ]; then
    [ ! -e /var/lib/corral/identity ] || fail 'this host is a member of a cluster already' 'corral leave first'
    install_corral
    corral=$place/current/bin/corral
fi

# Options that were given to Rancher's agent: an address, and labels as a=b&c=d, with %26 for & and %25 for %.
set -- join "$base" --detach
if [ -n "${CATTLE_AGENT_IP:-}" ]; then
    set -- "$@" --advertise "$CATTLE_AGENT_IP"
fi
[ -z "${CORRAL_HOST_NAME:-}" ] || set -- "$@" --name "$CORRAL_HOST_NAME"
labels=${CATTLE_HOST_LABELS:-}
while [ -n "$labels" ]; do
    label='' rest=${labels%%&*}
    while [ "$rest" != "${rest#*%}" ]; do
        label=$label${rest%%[%]*} rest=${rest#*%}
        case $rest in
            26*) label="$label&" rest=${rest#26} ;;
            *) label="$label%" rest=${rest#25} ;;
        esac
    done
    set -- "$@" --label "$label$rest"
    case $labels in
        *'&'*) labels=${labels#*&} ;;
        *) labels= ;;
    esac
done

export CORRAL_TOKEN="$CATTLE_REGISTRATION_SECRET_KEY"
unset CATTLE_REGISTRATION_SECRET_KEY
printf 'corral: joining %s\\n' "$base"
exec "$corral" "$@" </dev/null
"""
