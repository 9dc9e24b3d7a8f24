# shellcheck shell=bash
# Debian spreads WordPress over several folders with links; the official image has one folder without any.
rm -f /usr/share/wordpress/{.htaccess,wp-config.php}
find /usr/share/wordpress -type l ! -exec test -e {} \; -exec rm {} +
mkdir -p /usr/src
cp -rL /usr/share/wordpress /usr/src
install -m 644 wp-config.php /usr/src/wordpress
chown -R www-data:www-data /usr/src/wordpress
rm -r /usr/share/wordpress
install -d -o www-data -g www-data -m 1777 /var/www/html

ln -s /usr/lib/apache2/modules/libphp*.so /usr/lib/apache2/modules/mod_php.so
ln -s /usr/bin/php[0-9]* /usr/local/bin/php
printf 'extension=%s\n' mysqlnd mysqli ctype gd >/etc/php/php.ini
install -m 644 apache2.conf /etc/apache2
printf '%s\n' '#!/bin/sh' 'rm -f /run/apache2.pid' 'exec apache2 -DFOREGROUND "$@"' >apache2-foreground
install apache2-foreground /usr/local/bin
