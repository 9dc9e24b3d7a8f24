# shellcheck shell=bash
# Functions that the entry scripts of the images share.

fail() {
  echo "error: $*" >&2
  exit 1
}

# read_secret_files PREFIX: replaces each variable PREFIX_NAME_FILE by PREFIX_NAME, with the content of that file.
read_secret_files() {
  local pointer name content
  for pointer in $(compgen -e -X "!$1_*_FILE"); do
    name="${pointer%_FILE}"
    [ -z "${!name:-}" ] || fail "set either $name or $pointer"
    content="$(cat "${!pointer}")"
    export "$name=$content"
    unset "$pointer"
  done
}

# drop_root USER FOLDER ARGUMENTS…: if run by root, gives the folder to the user and restarts the script as that user.
drop_root() {
  [ "$EUID" = 0 ] || return 0
  mkdir -p "$2"
  find "$2" ! -user "$1" -exec chown -h "$1" {} +
  exec setpriv --reuid "$1" --regid "$1" --init-groups "$0" "${@:3}"
}

# run_init_files CLIENT…: runs the first-start files in the order of their names.  The client reads SQL from its input.
run_init_files() {
  local file
  for file in /docker-entrypoint-initdb.d/*; do
    # shellcheck disable=SC1090
    case "$file" in
      *.sql) "$@" <"$file" ;;
      *.sql.gz) zcat "$file" | "$@" ;;
      *.sh) if [ -x "$file" ]; then "$file"; else . "$file"; fi ;;
    esac
  done
}
