#!/bin/bash
# Starts PostgreSQL.  As in the official image, a first start that was interrupted after initdb is never resumed.
set -eo pipefail
# shellcheck source=scripts/lablib/recipes/entrypoint-functions.sh
. /usr/local/lib/entrypoint-functions.sh
[[ "$1" != -* ]] || set -- postgres "$@"
[[ "$1" == postgres && "$2" != --version ]] || exec "$@"
read_secret_files POSTGRES
drop_root postgres "$PGDATA" "$@"
chmod 00700 "$PGDATA"
[ ! -s "$PGDATA/PG_VERSION" ] || exec "$@"

export POSTGRES_USER="${POSTGRES_USER:-postgres}"
export POSTGRES_DB="${POSTGRES_DB:-$POSTGRES_USER}"
method="${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}"
[[ "$POSTGRES_PASSWORD" || "$method" == trust ]] || fail "a new database needs POSTGRES_PASSWORD"
read -ra options <<<"$POSTGRES_INITDB_ARGS"
initdb -U "$POSTGRES_USER" --pwfile <(cat <<<"$POSTGRES_PASSWORD") "${options[@]}"
echo "host all all all $method" >>"$PGDATA/pg_hba.conf"
# The temporary server has only its socket: `pg_isready` succeeds, but `pg_isready -h 127.0.0.1` does not.
options=("${@:2}" -h '')
pg_ctl start -o "${options[*]@Q}"
[ "$POSTGRES_DB" = postgres ] || createdb -U "$POSTGRES_USER" "$POSTGRES_DB"
run_init_files psql -X -v ON_ERROR_STOP=1 -U "$POSTGRES_USER" -d "$POSTGRES_DB"
pg_ctl stop
exec "$@"
