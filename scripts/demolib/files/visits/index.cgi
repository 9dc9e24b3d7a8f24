#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
echo "$(cat /etc/greeting.conf), visitor $(redis-cli -h db incr visits)"
