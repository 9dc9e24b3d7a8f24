# shellcheck shell=bash
# The user has the id of the official image's Alpine variant.
add_user postgres 70 /var/lib/postgresql
install -d -o postgres -g postgres -m 1777 /var/lib/postgresql{,/data} /run/postgresql
mkdir /docker-entrypoint-initdb.d
ln -s /usr/lib/postgresql/*/bin/* /usr/local/bin
printf '%s\n' "listen_addresses = '*'" 'jit = off' | tee -a /usr/share/postgresql/*/postgresql.conf.sample
