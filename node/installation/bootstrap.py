"""Shell code that installs an archive on a host without Python.  scripts/install has a copy."""

SHELL_FUNCTIONS = """\
place=${CORRAL_PLACE:-/opt/corral}

fail() {
    printf 'corral: %s\\n  try: %s\\n' "$1" "$2" >&2
    exit 1
}

install_archive() (
    if ! command -v xz >/dev/null; then
        apt-get -qq update || true
        DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300 install --yes xz-utils >/dev/null ||
            fail 'this host lacks xz' 'install that with its package manager, then this again'
    fi
    # Beside the installation, because /tmp may be in memory or forbid programs.
    (umask 022 && mkdir -p "$(dirname "$place")")
    unpacked=$(mktemp -d "${place%/}.XXXXXX")
    trap 'rm -rf "$unpacked"' EXIT
    tar -xJf "$1" -C "$unpacked" || fail "$1 could not be unpacked" 'check the file, and the room on the disk'
    "$unpacked/corral/bin/python" -I -c '' ||
        fail "this archive does not run on this host ($(uname -m))" 'the archive for its architecture; it needs glibc'
    "$unpacked/corral/bin/python" -I -m node.installation.installer "$1"
) </dev/null
"""
"""Defines `place`, `fail WHAT TRY` and `install_archive FILE`, for POSIX sh with `set -eu`."""
