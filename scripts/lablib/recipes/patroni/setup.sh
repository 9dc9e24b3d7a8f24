# shellcheck shell=bash
# The user has the id of the official image's Debian variant.
add_user postgres 999 /var/lib/postgresql
install -d -o postgres -g postgres -m 1777 /var/lib/postgresql{,/data} /run/postgresql
ln -s /usr/lib/postgresql/*/bin/* /usr/local/bin
echo 'jit = off' | tee -a /usr/share/postgresql/*/postgresql.conf.sample
install apt-get /usr/local/bin
# Layers have no modification times, so the bytecode must not depend on them.
python3 -m compileall -q -f --invalidation-mode unchecked-hash /usr/lib/python3*
