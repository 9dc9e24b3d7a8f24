#!/bin/sh
# Checks what `--connect --innodb_initialized` check in the official image, whatever the arguments are.
mariadb -h 127.0.0.1 -u healthcheck -phealthcheck -Ne 'SHOW ENGINES' | grep -qE '^InnoDB.(YES|DEFAULT)'
