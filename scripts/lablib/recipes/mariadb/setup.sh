# shellcheck shell=bash
add_user mysql 999 /var/lib/mysql
install -d -o mysql -g mysql /var/lib/mysql /run/mysqld
mkdir -p /docker-entrypoint-initdb.d /etc/mysql/conf.d
printf '%s\n' '[mariadbd]' skip-name-resolve '!includedir /etc/mysql/conf.d' >/etc/mysql/my.cnf
install healthcheck.sh /usr/local/bin
