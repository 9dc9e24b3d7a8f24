#!/bin/bash
# Starts MariaDB.  The first start creates the database and its users on a server that has only its socket.
set -eo pipefail
# shellcheck source=scripts/lablib/recipes/entrypoint-functions.sh
. /usr/local/lib/entrypoint-functions.sh
[[ "$1" != -* ]] || set -- mariadbd "$@"
[[ "$1" == mariadbd && "$2" != --version ]] || exec "$@"
read_secret_files MARIADB
drop_root mysql /var/lib/mysql "$@"
[ ! -d /var/lib/mysql/mysql ] || exec "$@"

# literal TEXT: prints the text as a string of SQL.
literal() { sed "s/['\\]/&&/g; s/.*/'&'/" <<<"$1"; }

[ -z "$MARIADB_RANDOM_ROOT_PASSWORD" ] || MARIADB_ROOT_PASSWORD="$(head -c 24 /dev/urandom | base64)"
[ -n "$MARIADB_ROOT_PASSWORD" ] || fail "a new database needs MARIADB_ROOT_PASSWORD or MARIADB_RANDOM_ROOT_PASSWORD"
mariadb-install-db --datadir=/var/lib/mysql --auth-root-authentication-method=normal --skip-test-db --skip-name-resolve
"$@" --skip-networking &
server=$!
until mariadb -u root -e 'DO 1' 2>/dev/null; do
  kill -0 "$server"
  sleep 0.2
done
mariadb -u root <<END
DROP USER IF EXISTS root@'127.0.0.1', root@'::1', root@'$HOSTNAME';
CREATE USER healthcheck@'127.0.0.1' IDENTIFIED BY 'healthcheck';
GRANT ALL ON *.* TO root@'%' IDENTIFIED BY $(literal "$MARIADB_ROOT_PASSWORD") WITH GRANT OPTION;
ALTER USER root@localhost IDENTIFIED BY $(literal "$MARIADB_ROOT_PASSWORD");
END
client=(mariadb -u root "-p$MARIADB_ROOT_PASSWORD")
if [ -n "$MARIADB_DATABASE" ]; then
  "${client[@]}" -e "CREATE DATABASE \`$MARIADB_DATABASE\`"
  client+=(-D "$MARIADB_DATABASE")
  [ -z "$MARIADB_USER" ] ||
    "${client[@]}" -e "GRANT ALL ON * TO $(literal "$MARIADB_USER") IDENTIFIED BY $(literal "$MARIADB_PASSWORD")"
fi
run_init_files "${client[@]}"
kill "$server"
wait "$server"
exec "$@"
