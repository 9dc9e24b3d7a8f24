"""`GET scripts/TOKEN`: the shell script with which a host joins; it needs a valid join token.

The script is POSIX sh, and changes nothing before it knows that the host can join.  It never passes the token as an
argument, which other users could see in the process list.  The pasted line has the digest of the script, and the script
that of the package, so plain HTTP is enough.  See docs/api.md, "Adding hosts with a script".
"""

import hashlib
import re
import shlex

from node.installation import wheels
from node.model import State
from node.plan.tokens import refuse_token
from protocol.admission import proof_of
from protocol.errors import DecodeError
from protocol.tokens import parse_token

PINNED = "join.sh"
"""The script that the pasted line fetches: the same bytes for every client, from every node of a release."""
_SAFE = re.compile(r"[A-Za-z0-9_.:/\[\]-]*\Z")


def is_welcome(state: State, text: str, now: int) -> bool:
    """Whether the token in a path is valid; never logs it, or repeats it in an answer."""
    try:
        token = parse_token(text)
    except DecodeError:
        return False
    return refuse_token(state, proof_of(token), now / 1000) is None


def pasted_line(url: str, token: str, package: str) -> str:
    """Return the command that adds a host; it runs nothing but the script for the package with this digest."""
    digest = hashlib.sha256(render_pinned(token, package).rstrip("\n").encode()).hexdigest()  # `$(…)` strips them.
    fetch = f"s=$(curl -fsSL {shlex.quote(f'{url}/v1/scripts/{token}/{PINNED}')}) || exit"
    complaint = "corral: the script was altered, or is of another release: get a new line from that node"
    verify = f"""printf %s "$s" | sha256sum | grep -q {digest} || {{ echo '{complaint}' >&2; exit 1; }}"""
    return f"""({fetch}; {verify}; printf %s "$s" | sudo sh -s {shlex.quote(url)})"""


def render_pinned(token: str, package: str) -> str:
    """Return the script for the pasted line, which gives it the node's URL as its argument."""
    return render_script("", token, "", package)


def render_script(base: str, token: str, client: str, package: str) -> str:
    """Return the script; `base` is the node's URL as the host sees it, `package` the SHA-256 of the package."""
    for word in (base, token, client, package):
        if not _SAFE.match(word):
            raise ValueError("a word that does not belong into a script")
    words = {"@BASE@": base, "@TOKEN@": token, "@CLIENT@": client, "@WHEEL@": wheels.NAME, "@DIGEST@": package}
    return re.sub("|".join(words), lambda match: words[match[0]], _SCRIPT)


_SCRIPT = """#!/bin/sh
# Makes this host a member of a Corral cluster.  An argument, if any, is the URL of one of its nodes.
# It installs Corral, if that is missing, as the release that runs there, and runs `corral join`.
set -eu

export CATTLE_REGISTRATION_ACCESS_KEY='registrationToken'
export CATTLE_REGISTRATION_SECRET_KEY='@TOKEN@'
export CATTLE_URL='@BASE@/v1'
export DETECTED_CATTLE_AGENT_IP='@CLIENT@'
[ $# = 0 ] || CATTLE_URL=$1/v1
base=${CATTLE_URL%/v1}

fail() {
    printf 'corral: %s\\n' "$1" >&2
    printf '  try: %s\\n' "$2" >&2
    exit 1
}

find_corral() {
    # Another program is called `node` too: the name that is ours alone comes first.
    for found in corral "$place/bin/corral"; do
        if command -v "$found" >/dev/null 2>&1; then
            command -v "$found"
            return
        fi
    done
    if node version 2>/dev/null | grep -qi corral; then
        command -v node
    fi
}

place=${CORRAL_PLACE:-/opt/corral}

install_corral() {
    printf 'corral: installing @WHEEL@ into %s\\n' "$place"
    missing=
    python3 -c 'import ensurepip' 2>/dev/null || missing="$missing python3-venv"
    command -v nft >/dev/null 2>&1 || missing="$missing nftables"
    if [ -n "$missing" ] && command -v apt-get >/dev/null 2>&1; then
        export DEBIAN_FRONTEND=noninteractive
        # shellcheck disable=SC2086
        { apt-get update -qq && apt-get install -y -qq $missing; } </dev/null >/dev/null ||
            fail "apt-get could not install$missing" "apt-get install$missing, then this again"
    fi
    python3 -m venv "$place" </dev/null ||
        fail "no virtual environment could be made in $place" 'install python3-venv, then run this again'
    # The URL has the token in it: it is handed over where no list of processes shows it.
    printf 'url = "%s"\\n' "$CATTLE_URL/scripts/$CATTLE_REGISTRATION_SECRET_KEY/@WHEEL@" |
        curl -fsS -o "$place/@WHEEL@" -K - ||
        fail 'the node did not hand out its package' 'copy the wheel from a member, and see docs/operations.md'
    if ! sha256sum <"$place/@WHEEL@" | grep -q '^@DIGEST@ '; then
        rm -f "$place/@WHEEL@"
        fail 'the package was altered, or is of another release' 'get a new line from that node, and check the network'
    fi
    "$place/bin/pip" install --quiet --disable-pip-version-check "$place/@WHEEL@" </dev/null ||
        fail 'pip could not install Corral with what it needs' 'let this host reach a package index, then this again'
    rm -f "$place/@WHEEL@"
    # Node.js has a program called `node` as well, which is left alone.
    command -v node >/dev/null 2>&1 || ln -sf "$place/bin/node" "${CORRAL_BIN:-/usr/local/bin}/node"
    ln -sf "$place/bin/corral" "${CORRAL_BIN:-/usr/local/bin}/corral"
}

[ "$(id -u)" = 0 ] || fail 'only root can join a host' 'pipe this script into: sudo sh'

docker version >/dev/null 2>&1 ||
    fail 'no Docker engine answers on this host' 'install one (apt-get install docker.io), start it, and run this again'

corral=$(find_corral)
if [ -z "$corral" ]; then
    python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null ||
        fail 'Corral is not installed, and it needs Python 3.11 or newer' 'install python3 and python3-venv first'
    install_corral
    corral=$place/bin/corral
fi

# Options that were given to Rancher's agent: an address, and labels as a=b&c=d, with %26 for & and %25 for %.
set -- join "$base"
if [ -n "${CATTLE_AGENT_IP:-}" ]; then
    set -- "$@" --advertise "$CATTLE_AGENT_IP"
fi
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
printf 'corral: joining %s; see also: corral install, which has systemd start the node\\n' "$base"
exec "$corral" "$@" </dev/null
"""
