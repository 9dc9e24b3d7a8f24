#!/bin/bash
# Starts Apache.  The first start copies WordPress into the volume.
set -eo pipefail
# shellcheck source=scripts/lablib/recipes/entrypoint-functions.sh
. /usr/local/lib/entrypoint-functions.sh
read_secret_files WORDPRESS
[[ "$1" != apache2* || -e index.php ]] || cp -a /usr/src/wordpress/. .
exec "$@"
